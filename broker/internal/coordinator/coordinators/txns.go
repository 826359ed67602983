package coordinators

import (
	"log/slog"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Txns is the transaction coordinator of a broker, and its part as a leader.
type Txns struct {
	*txn.Coordinator
	Participant *txn.Participant

	node    *node.Node
	locator Locator
	groups  *group.Coordinator
}

func newTxns(c Config, groups *group.Coordinator) *Txns {
	n, l := c.Node, Locator{c.Node}
	x := &Txns{node: n, locator: l, groups: groups}
	x.Coordinator = txn.NewCoordinator(txn.Config{
		Shards: c.shardConfig(wire.TxnCoordinator), Net: n.Net(), Leader: l.partitionLeader, LossEpoch: l.lossEpoch, Barrier: n.Barrier,
		LeaderEpoch: l.leaderEpoch,
		MaxTimeout:  c.TxnMaxTimeout,
		Rewinds:     func() int64 { return n.Image().TableVersion(coord.RewindTable) },
		Rewound:     func(ids []wire.PartitionID, since int64) bool { return n.Image().RewoundSince(ids, since) },
		DelayTarget: func(id wire.TopicID) wire.TopicID { return targetOrSelf(n.Image(), id) },
		TimedOut: func(id string, timeout time.Duration) {
			c.Events.Record(events.TxnTimedOut, slog.String("txn", id), slog.Duration("timeout", timeout))
		},
	})
	x.Participant = &txn.Participant{
		Net: n.Net(), Now: n.Now, Leader: n.Leader, Shards: l.txnShards, Coordinator: l.txnCoordinator, LossEpoch: l.lossEpoch,
		DefersFlush: x.defersFlush, Submit: c.Data.Submit,
		Internal: map[wire.TopicID]txn.EndFunc{},
		Resolved: func(p *repl.Partition, t storage.OpenTxn, outcome wire.TxnState) {
			c.Events.Record(events.TxnResolved, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)), slog.Int64("offset", int64(t.First)),
				slog.Bool("committed", outcome == wire.TxnCommitted), slog.Bool("known", outcome != wire.TxnEmpty))
		},
	}
	c.Data.Transactional = x.intercept
	watch := n.Set().Watch()
	c.Work.Every(c.Work.NewQueue("txn", 1, 1), txn.SweepInterval, func() { x.sweep(watch) })
	x.enlist(c, coord.GroupsTopic, groups.EndTxn, groups.ListStaged)
	return x
}

// defersFlush spares the commit a round trip where every write is flushed anyway.
func (x *Txns) defersFlush(id wire.PartitionID) bool {
	t := x.node.Image().TopicByID(id.Topic)
	return t != nil && t.Config.Flush != coord.FlushSync
}

// intercept implements dataplane.Plane.Transactional.
func (x *Txns) intercept(request *dataplane.Produce, p *repl.Partition, writes []repl.Write) bool {
	protocol := txn.V2
	if request.Kafka.TxnV1 {
		protocol = txn.V1
	}
	return x.Participant.Intercept(request.TxnID, protocol, p, writes)
}

// enlist lets the coordinator of an internal topic take part in transactions.
func (x *Txns) enlist(c Config, topic wire.TopicID, end txn.EndFunc, list txn.ListFunc) {
	x.Participant.Internal[topic] = end
	sweep := &txn.StagedSweep{Participant: x.Participant, Topic: topic, List: list, Resolved: func(shard int32, outcome wire.TxnState) {
		c.Events.Record(events.TxnResolved, slog.String("topic", x.node.Image().TopicByID(topic).Name), slog.Int("part", int(shard)),
			slog.Bool("committed", outcome == wire.TxnCommitted), slog.Bool("known", outcome != wire.TxnEmpty))
	}}
	c.Work.Every(c.Work.NewQueue("staged txn", 1, 1), txn.SweepInterval, func() {
		if x.locator.txnShards() > 0 {
			sweep.Run()
		}
	})
}

func (x *Txns) sweep(watch *repl.Watch) {
	if x.locator.txnShards() == 0 {
		return
	}
	open := slices.DeleteFunc(watch.Take(nil, x.node.Now()), func(p *repl.Partition) bool { return !leadsOpenTxn(p) })
	for _, p := range open {
		watch.Add(p)
	}
	x.Participant.Sweep(slices.Values(open))
}

func leadsOpenTxn(p *repl.Partition) bool {
	v := p.View()
	return v.Err == nil && v.Ready() && len(v.Log.OpenTxns()) > 0
}

// openPartitions yields the partitions led here that have an open transaction.
func (x *Txns) openPartitions(yield func(*repl.Partition) bool) {
	if x.locator.txnShards() == 0 {
		return
	}
	for _, p := range x.node.Set().Partitions() {
		if leadsOpenTxn(p) && !yield(p) {
			return
		}
	}
}

// StageOffsets makes a group's offsets part of p's transaction.
func (x *Txns) StageOffsets(p txn.Producer, commit group.TxnCommit, done func(error)) {
	commit.Producer, commit.Verify = p.ID, func(shard int32, done func(int64, error)) {
		x.Participant.Verify(p, wire.PartitionID{Topic: coord.GroupsTopic, Partition: shard}, done)
	}
	x.groups.CommitTxn(commit, done)
}

func (x *Txns) writeMetrics(w *metrics.Writer) {
	now := x.node.Now()
	s := x.Stats(now)
	var held wire.Offset
	for p := range x.openPartitions { // these also show when the coordinator is down
		v := p.View()
		held += v.Committed - v.Stable
		for _, t := range v.Log.OpenTxns() {
			s.Oldest = max(s.Oldest, time.Duration(now.Wall-t.Since)*time.Millisecond)
		}
	}
	w.Gauge("teralog_txn_ids", "Transactional ids that this broker coordinates.", float64(s.IDs))
	w.Gauge("teralog_txn_open", "Transactions coordinated here that are open or still ending.", float64(s.Active))
	w.Gauge("teralog_txn_oldest_open_seconds", "Age of the oldest open transaction that this broker coordinates or leads a partition of.", s.Oldest.Seconds())
	w.Gauge("teralog_txn_held_offsets", "Offsets in partitions led here that open transactions hide from read_committed consumers.", float64(held))
	w.Counter("teralog_txn_commits_total", "Transactions committed.", float64(s.Commits))
	w.Counter("teralog_txn_aborts_total", "Transactions aborted, for any reason.", float64(s.Aborts))
	w.Counter("teralog_txn_timeouts_total", "Transactions aborted by their time-out.", float64(s.Timeouts))
}
