package console

import (
	"context"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A reader reads one partition from its leader, which may be another broker.
// Its methods block. The caller's access has already been checked.
type reader struct {
	b          *Broker
	id         wire.PartitionID
	leader     wire.NodeID
	start, end wire.Offset // the log start and high watermark when it was opened
}

func (b *Broker) openReader(t *coord.Topic, partition int64) (*reader, error) {
	if partition >= int64(len(t.Partitions)) {
		return nil, wire.Errorf(wire.CodeUnknownPartition, "%s has partitions 0 to %d, not %d", t.Name, len(t.Partitions)-1, partition)
	}
	r := &reader{b: b, id: wire.PartitionID{Topic: t.ID, Partition: int32(partition)}, leader: t.Partitions[partition].Leader}
	if r.leader == wire.NoNode {
		return nil, wire.Errorf(wire.CodeOffline, "partition %d has no leader", partition)
	}
	var err error
	if r.start, err = r.offset(wire.Earliest, 0); err == nil {
		r.end, err = r.offset(wire.Latest, 0)
	}
	return r, err
}

func (r *reader) outOfRange(at wire.Offset) error {
	return wire.Errorf(wire.CodeOutOfRange, "offset %d is outside %d to %d", at, r.start, r.end)
}

// callPeer asks a broker with this one's own rights. onResponse runs while the response's memory is valid.
func (b *Broker) callPeer(node wire.NodeID, req, resp wire.Message, onResponse func() wire.Code) error {
	_, err := task.Block(context.Background(), nil, nil, task.NoValue(func(done func(error)) {
		b.Peers.Call(node, peer.Service, req, resp, func(err error) {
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

func (r *reader) offset(kind wire.OffsetKind, time int64) (wire.Offset, error) {
	q := wire.OffsetQuery{Topic: r.id.Topic, Partition: r.id.Partition, Epoch: wire.NoEpoch, Kind: kind, Time: time}
	if r.leader == r.b.Node {
		return r.b.Data.FindOffset(q)
	}
	var resp wire.ListOffsetsResponse
	result := wire.OffsetResult{Code: wire.CodeInternal}
	err := r.b.callPeer(r.leader, &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{q}}, &resp, func() wire.Code {
		if len(resp.Results) == 1 {
			result = resp.Results[0]
		}
		return result.Code
	})
	return result.Offset, err
}

// batches has the contract of dataplane.Plane.Read.
func (r *reader) batches(at wire.Offset, maxBytes int, use func([]byte) error) (first, next wire.Offset, err error) {
	if r.leader == r.b.Node {
		return r.b.Data.Read(r.id, at, maxBytes, use)
	}
	result, err := r.fetch(at, maxBytes, false)
	if err != nil || len(result.Data) < wire.HeaderSize {
		return at, at, err
	}
	return wire.Batch(result.Data).BaseOffset(), result.Next, use(result.Data)
}

func (r *reader) fetchRequest(at wire.Offset, maxBytes int, readCommitted bool) *wire.FetchRequest {
	return &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: uint32(maxBytes), Plain: true, ReadCommitted: readCommitted, Partitions: []wire.FetchPartition{{
		Topic: r.id.Topic, Partition: r.id.Partition, Offset: at, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: uint32(maxBytes),
	}}}
}

// fetch asks the leader for uncompressed batches.
func (r *reader) fetch(at wire.Offset, maxBytes int, readCommitted bool) (wire.FetchResult, error) {
	req := r.fetchRequest(at, maxBytes, readCommitted)
	var resp wire.FetchResponse
	result := wire.FetchResult{Code: wire.CodeInternal}
	err := r.b.callPeer(r.leader, req, &resp, func() wire.Code {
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

// eachRecord visits the records of uncompressed batches, except transaction markers.
func eachRecord(batches []byte, visit func(wire.Batch, *wire.Record) error) error {
	var d wire.Decoder
	defer d.Release()
	for batch, err := range wire.Batches(batches) {
		if err == nil && !batch.Control() {
			err = batch.Records(&d, func(r *wire.Record) error { return visit(batch, r) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}
