package share

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

var (
	errMoved    = wire.Errorf(wire.CodeNotLeader, "the leader was replaced during the request")
	errNoLeader = wire.Errorf(wire.CodeOffline, "there is no leader")
)

// A callTable holds a machine's requests to the leaders of partitions. A call ends as soon as its
// leader is replaced, so that no part waits for a dead broker. Each done runs once, in a later turn.
type callTable struct {
	*env
	pending []*call
}

type call struct {
	about wire.PartitionID
	node  wire.NodeID // the leader when the call began
	done  func(error)
}

// begin registers a call, and returns the leader. Unless there is none, the caller sends its request,
// and passes the outcome to finish on any goroutine.
func (t *callTable) begin(about wire.PartitionID, done func(error)) (_ wire.NodeID, finish func(error)) {
	c := &call{about, t.leaderOf(about), done}
	t.pending = append(t.pending, c)
	finish = func(err error) { t.post(func() { t.end(c, err) }) }
	if c.node == wire.NoNode {
		finish(errNoLeader)
	}
	return c.node, finish
}

func (t *callTable) end(c *call, err error) {
	if i := slices.Index(t.pending, c); i >= 0 {
		t.pending = slices.Delete(t.pending, i, i+1)
		c.done(err)
	}
}

// endMoved fails the calls whose leaders have been replaced.
func (t *callTable) endMoved() {
	for _, c := range slices.Clone(t.pending) {
		if t.leaderOf(c.about) != c.node {
			t.end(c, errMoved)
		}
	}
}

// toLeader sends a request whose response does not alias its frame. resp is valid only after a success.
func (t *callTable) toLeader(about wire.PartitionID, req, resp wire.Message, done func(error)) {
	if to, finish := t.begin(about, done); to != wire.NoNode {
		t.Node.Net().Call(to, peernet.Service, req, resp, finish)
	}
}

// toCoordinator is toLeader for the coordinator of a group or a transaction.
func (t *callTable) toCoordinator(kind wire.CoordinatorKind, key string, req, resp wire.Message, done func(error)) {
	shard := wire.PartitionID{Topic: coord.GroupsTopic}
	if kind == wire.TxnCoordinator {
		shard.Topic = coord.TransactionsTopic
	}
	if topic := t.image.TopicByID(shard.Topic); topic != nil {
		shard.Partition = wire.ShardOf(key, len(topic.States))
	} else if kind == wire.TxnCoordinator {
		t.Find(kind, key, func(wire.NodeID, int32, error) {}) // creates the topic for the next attempt
	}
	t.toLeader(shard, req, resp, done)
}

// fetchOffsets reads committed offsets. It fails unless resp has every offset of req.
func (t *callTable) fetchOffsets(req *wire.OffsetFetchRequest, resp *wire.OffsetFetchResponse, done func(error)) {
	t.toCoordinator(wire.GroupCoordinator, req.Group, req, resp, func(err error) {
		if err == nil && len(resp.Offsets) != len(req.Partitions) {
			err = wire.CodeInternal
		}
		done(err)
	})
}

// findOffset sets result to the start or end of a log. If the partition does not exist, it sets -1 and calls done at once.
func (t *callTable) findOffset(id wire.PartitionID, kind wire.OffsetKind, result *wire.Offset, done func(error)) {
	p := t.image.Partition(id)
	if p == nil {
		*result = -1
		done(nil)
		return
	}
	req := &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: id.Topic, Partition: id.Partition, Epoch: p.LeaderEpoch, Kind: kind}}}
	resp := new(wire.ListOffsetsResponse)
	t.toLeader(id, req, resp, func(err error) {
		switch {
		case err != nil:
		case len(resp.Results) != 1:
			err = wire.CodeInternal
		case resp.Results[0].Code != wire.CodeOK:
			err = resp.Results[0].Code
		default:
			*result = resp.Results[0].Offset
		}
		done(err)
	})
}

// fetch fills r with records of a partition. inspect, if set, runs after the decoding, outside the machine.
func (t *callTable) fetch(id wire.PartitionID, r *reading, inspect func() error, done func(error)) {
	to, finish := t.begin(id, done)
	if to == wire.NoNode {
		return
	}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: readBytes, ReadCommitted: r.readCommitted, Partitions: []wire.FetchPartition{t.position(id, r.from)}}
	resp := new(wire.FetchResponse)
	t.Node.Net().CallBuf(to, peernet.Service, req, resp, func(frame *mem.Buf, err error) {
		if err != nil {
			finish(err)
			return
		}
		decode := func() {
			defer frame.Release()
			var err error = wire.CodeInternal
			if len(resp.Partitions) == 1 {
				err = r.decode(&resp.Partitions[0])
			}
			if err == nil && inspect != nil {
				err = inspect()
			}
			finish(err)
		}
		if !t.Data.CPU().Submit(decode, func() { finish(dataplane.ErrPanic) }) {
			frame.Release()
			finish(wire.CodeBusy)
		}
	})
}
