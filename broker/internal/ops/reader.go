package ops

import (
	"context"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Reader reads one partition from its leader, which may be another broker.
// Its methods block.
type Reader struct {
	services   *Services
	ID         wire.PartitionID
	Leader     wire.NodeID
	Start, End wire.Offset // the log start and high watermark when it was opened
}

// ReadTopic applies the rules of a fetch around read, since Readers have the broker's rights.
// read must pass each record that it reveals to Reveal.
func (c *Call) ReadTopic(t *coord.Topic, read func(*coord.Topic) error) error {
	data, right := c.services.Data, Named("fetch").Needs.Topic
	if _, err := data.ResolveFor(c.who, right, c.image(), wire.PartitionID{Topic: t.ID}); err != nil {
		return err
	}
	quota := data.Admission.TopicQuota(c.who, t)
	if err := quota.Check(data.Now(), true); err != nil {
		return err
	}
	if err := data.Admission.Admit(c.who, 0, admission.Reads); err != nil {
		return err
	}
	c.revealed, c.revealedBytes = nil, 0
	err := read(t)
	quota.Charge(data.Now(), c.revealedBytes, 1)
	data.Admission.ChargeResponse(c.who, c.revealedBytes)
	data.NoteAccess(c.who, right, t, c.revealedBytes, "", c.revealed...)
	if err != nil {
		return err
	}
	return c.need("fetch", topic, t.Name) // a search can take seconds
}

// Reveal notes for the audit trail and the quotas that the response shows bytes of a record.
// It is not safe for concurrent use.
func (c *Call) Reveal(partition int32, offset wire.Offset, bytes int) {
	c.revealedBytes += int64(bytes)
	c.revealed = append(c.revealed, dataplane.OffsetRange{Partition: partition, First: offset, Last: offset})
}

// OpenReader finds a partition's leader and bounds. Read its records within ReadTopic.
func (c *Call) OpenReader(t *coord.Topic, partition int64) (*Reader, error) {
	err := c.need("fetch", topic, t.Name)
	if err != nil {
		return nil, err
	}
	if partition >= int64(len(t.Partitions)) {
		return nil, wire.Errorf(wire.CodeUnknownPartition, "%s has partitions 0 to %d, not %d", t.Name, len(t.Partitions)-1, partition)
	}
	id := wire.PartitionID{Topic: t.ID, Partition: int32(partition)}
	r := &Reader{services: c.services, ID: id, Leader: t.Partitions[partition].Leader}
	if r.Leader == wire.NoNode {
		return nil, wire.Errorf(wire.CodeOffline, "partition %d has no leader", partition)
	}
	if r.Start, err = r.Offset(wire.Earliest, 0); err == nil {
		r.End, err = r.Offset(wire.Latest, 0)
	}
	return r, err
}

// callPeer asks a broker with this one's own rights. onResponse runs while the response's memory is valid.
func (s *Services) callPeer(node wire.NodeID, req, resp wire.Message, onResponse func() wire.Code) error {
	_, err := task.Block(context.Background(), nil, nil, task.NoValue(func(done func(error)) {
		s.Node.Net().Call(node, peernet.Service, req, resp, func(err error) {
			if err == nil {
				if code := onResponse(); code != wire.CodeOK {
					err = code
				}
			}
			done(err)
		})
	}))
	return err
}

// Offset answers one query of ListOffsets.
func (r *Reader) Offset(kind wire.OffsetKind, time int64) (wire.Offset, error) {
	q := wire.OffsetQuery{Topic: r.ID.Topic, Partition: r.ID.Partition, Epoch: wire.NoEpoch, Kind: kind, Time: time}
	if r.Leader == r.services.Node.ID() {
		return r.services.Data.FindOffset(q)
	}
	var resp wire.ListOffsetsResponse
	result := wire.OffsetResult{Code: wire.CodeInternal}
	err := r.services.callPeer(r.Leader, &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{q}}, &resp, func() wire.Code {
		if len(resp.Results) == 1 {
			result = resp.Results[0]
		}
		return result.Code
	})
	return result.Offset, err
}

// Batches has the contract of dataplane.Plane.Read.
func (r *Reader) Batches(at wire.Offset, maxBytes int, use func([]byte) error) (first, next wire.Offset, err error) {
	if r.Leader == r.services.Node.ID() {
		return r.services.Data.Read(r.ID, at, maxBytes, use)
	}
	result, err := r.Fetch(at, maxBytes, false)
	if err != nil || len(result.Data) < wire.HeaderSize {
		return at, at, err
	}
	return wire.Batch(result.Data).BaseOffset(), result.Next, use(result.Data)
}

// FetchRequest returns the request that Fetch sends.
func (r *Reader) FetchRequest(at wire.Offset, maxBytes int, readCommitted bool) *wire.FetchRequest {
	return &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: uint32(maxBytes), Plain: true, ReadCommitted: readCommitted, Partitions: []wire.FetchPartition{{
		Topic: r.ID.Topic, Partition: r.ID.Partition, Offset: at, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: uint32(maxBytes),
	}}}
}

// Fetch asks the leader for uncompressed batches.
func (r *Reader) Fetch(at wire.Offset, maxBytes int, readCommitted bool) (wire.FetchResult, error) {
	return r.fetch(r.FetchRequest(at, maxBytes, readCommitted))
}

// Search is Fetch for the records that match. It may end before or after stop.
func (r *Reader) Search(f wire.Filter, at, stop wire.Offset, maxBytes int) (wire.FetchResult, error) {
	req := r.FetchRequest(at, maxBytes, false)
	req.Filter, req.Stops = f, []wire.Offset{stop}
	return r.fetch(req)
}

func (r *Reader) fetch(req *wire.FetchRequest) (wire.FetchResult, error) {
	var resp wire.FetchResponse
	result := wire.FetchResult{Code: wire.CodeInternal}
	err := r.services.callPeer(r.Leader, req, &resp, func() wire.Code {
		if len(resp.Partitions) == 1 {
			result = resp.Partitions[0]
			result.Data = slices.Clone(result.Data)
		}
		return result.Code
	})
	if result.Code == wire.CodeCorrupt && result.CorruptFrom >= 0 {
		err = &storage.CorruptRange{From: result.CorruptFrom, To: result.CorruptTo}
	}
	return result, err
}
