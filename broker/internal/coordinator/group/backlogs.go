package group

import (
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// Counting exactly takes a read per batch. It is worth it for small backlogs, and
// in retry and dead-letter topics, where up to half the offsets are markers.
const (
	usualExactBatches = 8
	maxExactBatches   = 2048
	smallBacklog      = 128 // offsets
)

// Backlogs measures lag in the partitions that this broker leads.
type Backlogs struct {
	Reader func(wire.PartitionID) (*repl.View, *repl.Partition, error)
	// Remote estimates offsets that only tiered storage has.
	Remote func(id wire.PartitionID, from, to wire.Offset) storage.Backlog
	// RemoteGaps counts those of them that hold no record.
	RemoteGaps func(id wire.PartitionID, v *repl.View, from wire.Offset) int64
	Now        func() mem.Now
	Queue      *work.Queue // may wait for the disk

	cache lagCache
}

// Serve handles a coordinator's PartitionLag request.
func (b *Backlogs) Serve(c *rpc.Call) {
	var req peer.PartitionLagRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	measure := func() {
		resp := peer.PartitionLagResponse{Partitions: make([]wire.PartitionLag, len(req.Offsets))}
		for i, o := range req.Offsets {
			resp.Partitions[i] = b.measure(o.ID, o.Offset)
		}
		c.Reply(&resp)
	}
	if !b.Queue.Submit(measure, c.Fail) {
		c.ReplyError(wire.CodeBusy)
	}
}

func (b *Backlogs) measure(id wire.PartitionID, offset wire.Offset) wire.PartitionLag {
	v, partition, err := b.Reader(id)
	if err != nil {
		return wire.PartitionLag{Code: wire.CodeOf(err)}
	}
	if !v.Ready() {
		return wire.PartitionLag{Code: wire.CodeOffsetNotAvailable}
	}
	exact := usualExactBatches
	if name := partition.Topic(); v.Bound()-offset <= smallBacklog || wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name) {
		exact = maxExactBatches
	}
	now := b.Now()
	backlog, err := b.cache.backlog(id, v, max(offset, v.Start, v.Log.Start()), exact, now.Mono)
	if err != nil {
		return wire.PartitionLag{Code: wire.CodeOf(err)}
	}
	if from := max(offset, v.Start); from < v.Log.Start() {
		remote := b.Remote(id, from, v.Log.Start())
		if records := remote.Records - b.RemoteGaps(id, v, from); records > 0 {
			backlog.Records += records
			backlog.Bytes += remote.Bytes
			backlog.Oldest = remote.Oldest
		}
	}
	p := wire.PartitionLag{Start: v.Start, Stable: v.Stable, End: v.Bound()}
	if backlog.Records > 0 {
		p.Lag = wire.Lag{Records: backlog.Records, Bytes: backlog.Bytes, Millis: max(now.Wall-backlog.Oldest, 0)}
	}
	return p
}
