package sweeper

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	// A request is repeated for this long, so that a change of leader does not end a search.
	patience   = 20 * time.Second
	fetchBytes = 1 << 20
)

// atLeader calls f with the leader of a partition, and again after a retriable error.
func (w *sweep) atLeader(co *task.Coro, id wire.PartitionID, f func(leader wire.NodeID) error) error {
	var pause time.Duration
	for deadline := w.Node.Now().Mono + patience; ; co.Sleep(pause) {
		p := w.Node.Image().Partition(id)
		if p == nil {
			return wire.Errorf(wire.CodeUnknownTopic, "the topic has been deleted")
		}
		var err error = wire.Errorf(wire.CodeOffline, "partition %d has no leader", id.Partition)
		if p.Leader != wire.NoNode {
			err = f(p.Leader)
		}
		if err == nil || !wire.CodeOf(err).Retriable() || w.Node.Now().Mono >= deadline {
			return err
		}
		pause = task.Backoff(pause, 20*time.Millisecond, time.Second)
	}
}

// ask sends a request to the leader of a partition. outcome, unless nil, returns the code within resp.
func (w *sweep) ask(co *task.Coro, id wire.PartitionID, req, resp wire.Message, outcome func() wire.Code) error {
	return w.atLeader(co, id, func(leader wire.NodeID) error {
		if err := w.Relay.CallOwn(co, leader, req, resp); err != nil || outcome == nil {
			return err
		}
		if code := outcome(); code != wire.CodeOK {
			return code
		}
		return nil
	})
}

// askCoordinator is ask for the coordinator of a group or a transaction.
func (w *sweep) askCoordinator(co *task.Coro, kind wire.CoordinatorKind, key string, req, resp wire.Message, outcome func() wire.Code) error {
	t, err := task.Await(co, func(done func(*coord.Topic, error)) { coordinators.Locator{Node: w.Node}.Topic(kind, true, done) })
	if err != nil {
		return err
	}
	return w.ask(co, wire.PartitionID{Topic: t.ID, Partition: wire.ShardOf(key, len(t.States))}, req, resp, outcome)
}

func (w *sweep) callPeer(co *task.Coro, to wire.NodeID, req, resp wire.Message) error {
	return co.Wait(func(done func(error)) { w.Node.Net().Call(to, peernet.Service, req, resp, done) })
}

// offset returns the start or the high watermark of a partition. It asks as a peer, to which internal topics are open.
func (w *sweep) offset(co *task.Coro, id wire.PartitionID, kind wire.OffsetKind) (wire.Offset, error) {
	req := &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: id.Topic, Partition: id.Partition, Epoch: wire.NoEpoch, Kind: kind}}}
	var resp wire.ListOffsetsResponse
	err := w.atLeader(co, id, func(leader wire.NodeID) error {
		if err := w.callPeer(co, leader, req, &resp); err != nil || resp.Results[0].Code == wire.CodeOK {
			return err
		}
		return resp.Results[0].Code
	})
	if err != nil {
		return 0, err
	}
	return resp.Results[0].Offset, nil
}

// scan calls visit with the records in [from, end) that have not been trimmed. With committed it
// waits for open transactions, and leaves out aborted ones.
func (w *sweep) scan(co *task.Coro, id wire.PartitionID, from, end wire.Offset, committed bool, visit func(*wire.Record, wire.Batch) error) error {
	decoder := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}
	defer decoder.Release()
	for from < end {
		result, err := w.fetch(co, id, from, committed)
		if err != nil {
			return err
		}
		for b, err := range wire.Batches(result.Data) {
			if err == nil {
				err = b.Verify()
			}
			if err == nil && !b.Control() && !slices.ContainsFunc(result.Aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
				err = b.Records(&decoder, func(r *wire.Record) error {
					if r.Offset < from || r.Offset >= end {
						return nil
					}
					return visit(r, b)
				})
			}
			if err != nil {
				return err
			}
		}
		from = result.Next
	}
	return nil
}

// fetch returns a result whose Next is beyond from.
func (w *sweep) fetch(co *task.Coro, id wire.PartitionID, from wire.Offset, committed bool) (result wire.FetchResult, _ error) {
	at := wire.FetchPartition{Topic: id.Topic, Partition: id.Partition, Offset: from, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: fetchBytes}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: fetchBytes, ReadCommitted: committed, Partitions: []wire.FetchPartition{at}}
	var resp wire.FetchResponse
	err := w.ask(co, id, req, &resp, func() wire.Code {
		switch result = resp.Partitions[0]; {
		case result.Code == wire.CodeOutOfRange && result.LogStart > from:
			result = wire.FetchResult{Next: result.LogStart}
		case result.Code == wire.CodeOK && result.Next <= from: // a transaction is open, or the leader is new
			return wire.CodeBusy
		}
		return result.Code
	})
	return result, err
}
