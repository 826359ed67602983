package broker

import (
	"log/slog"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/group"
	"github.com/teralog/teralog/broker/internal/health"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/broker/internal/shard"
	"github.com/teralog/teralog/broker/internal/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// txnService coordinates transactions, and takes part in them as a leader.
func (b *Broker) txnService() (service, error) {
	b.txns = txn.NewCoordinator(txn.Config{
		Shards: b.shardConfig(wire.TxnCoordinator), Net: b.net, Leader: b.partitionLeader, LossEpoch: b.lossEpoch, Barrier: b.barrier,
		Rewinds: func() int64 { return b.Image().TableVersion(coord.RewindTable) },
		Rewound: func(ids []wire.PartitionID, since int64) bool { return b.Image().RewoundSince(ids, since) },
		TimedOut: func(id string, timeout time.Duration) {
			b.event(EventTxnTimedOut, slog.String("txn", id), slog.Duration("timeout", timeout))
		},
	})
	b.participant = b.newParticipant()
	b.data.Transactional = func(request *dataplane.Produce, p *repl.Partition, writes []repl.Write) bool {
		protocol := txn.V2
		if request.TxnV1 {
			protocol = txn.V1
		}
		return b.participant.Intercept(request.TxnID, protocol, p, writes)
	}
	b.work.Every(b.work.NewQueue("txn", 1, 1), txn.SweepInterval, func() { b.participant.Sweep(b.partitionsInTxns) })
	b.joinTxns(coord.GroupsTopic, b.groups.EndTxn, b.groups.ListStaged)
	return service{
		calls: b.txnCalls(), peer: b.txnPeerCalls(), metrics: b.writeTxnMetrics,
		health: func(r *health.Report) {
			b.txns.Health(r)
			txn.PartitionHealth(r, b.partitionsInTxns)
		},
		routes:  []console.Route{{Path: "/api/transactions", Page: "transactions", Serve: b.serveTxns}},
		changed: func(*coord.Image) { b.txns.Refresh() },
		drain:   b.txns.Close,
	}, nil
}

func (b *Broker) newParticipant() *txn.Participant {
	return &txn.Participant{
		Net: b.net, Now: b.env.Now, Leader: b.ledPartition, Shards: b.txnShards,
		Coordinator: b.txnCoordinator, LossEpoch: b.lossEpoch,
		Internal: map[wire.TopicID]txn.EndFunc{},
		Resolved: func(p *repl.Partition, t storage.OpenTxn, outcome wire.TxnState) {
			b.event(EventTxnResolved, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)), slog.Int64("offset", int64(t.First)),
				slog.Bool("committed", outcome == wire.TxnCommitted), slog.Bool("known", outcome != wire.TxnEmpty))
		},
	}
}

// joinTxns lets the coordinator of an internal topic take part in transactions.
func (b *Broker) joinTxns(topic wire.TopicID, end txn.EndFunc, list txn.ListFunc) {
	b.participant.Internal[topic] = end
	sweep := &txn.StagedSweep{Participant: b.participant, Topic: topic, List: list, Resolved: func(shard int32, outcome wire.TxnState) {
		b.event(EventTxnResolved, slog.String("topic", b.Image().TopicByID(topic).Name), slog.Int("part", int(shard)),
			slog.Bool("committed", outcome == wire.TxnCommitted), slog.Bool("known", outcome != wire.TxnEmpty))
	}}
	b.work.Every(b.work.NewQueue("staged txn", 1, 1), txn.SweepInterval, func() {
		if b.txnShards() > 0 && b.Image().Level() >= coord.Level3 {
			sweep.Run()
		}
	})
}

func (b *Broker) lossEpoch(id wire.PartitionID) wire.Epoch {
	if p := b.Image().Partition(id); p != nil {
		return p.LossEpoch
	}
	return wire.NoEpoch
}

func (b *Broker) txnShards() int {
	if t := b.Image().TopicByID(coord.TransactionsTopic); t != nil {
		return len(t.States)
	}
	return 0
}

func (b *Broker) txnCoordinator(shard int32) wire.NodeID {
	node, _ := b.partitionLeader(wire.PartitionID{Topic: coord.TransactionsTopic, Partition: shard})
	return node
}

func (b *Broker) partitionLeader(id wire.PartitionID) (node wire.NodeID, exists bool) {
	if p := b.Image().Partition(id); p != nil {
		return p.Leader, true
	}
	return wire.NoNode, false
}

// partitionsInTxns yields the partitions led here that have an open transaction.
func (b *Broker) partitionsInTxns(yield func(*repl.Partition) bool) {
	if b.txnShards() == 0 {
		return
	}
	for _, p := range b.set.Partitions() {
		if v := p.View(); v.Err == nil && v.Ready() && len(v.Log.OpenTxns()) > 0 && !yield(p) {
			return
		}
	}
}

func (b *Broker) txnCalls() map[wire.API]func(*wire.Call) {
	return map[wire.API]func(*wire.Call){
		wire.APIInitTxn: handle(b, func(_ *admission.Caller, req *wire.InitTxnRequest, reply func(wire.Message, error)) {
			p := txn.Native(req.Producer)
			p.Instance = req.Instance
			b.txns.Init(p, time.Duration(req.TimeoutMillis)*time.Millisecond, func(p txn.Producer, err error) {
				reply(&wire.InitTxnResponse{Producer: p.Wire()}, err)
			})
		}),
		wire.APIEndTxn: handle(b, func(_ *admission.Caller, req *wire.EndTxnRequest, reply func(wire.Message, error)) {
			b.txns.End(txn.Native(req.Producer), req.Commit, func(next txn.Producer, err error) { reply(&wire.EndTxnResponse{Next: next.Wire()}, err) })
		}),
		wire.APITxnOffsetCommit: handle(b, func(_ *admission.Caller, req *wire.TxnOffsetCommitRequest, reply func(wire.Message, error)) {
			commit := group.TxnCommit{GroupMember: req.Member, Offsets: req.Offsets, Order: req.Order}
			b.stageOffsets(txn.Native(req.Producer), commit, func(err error) { reply(&wire.TxnOffsetCommitResponse{}, err) })
		}),
		wire.APIListTxns: handle(b, func(_ *admission.Caller, req *wire.ListTxnsRequest, reply func(wire.Message, error)) {
			b.txns.List(*req, func(resp *wire.ListTxnsResponse, err error) { reply(resp, shard.ListingError(err)) })
		}),
		wire.APIAbortTxn: handle(b, func(_ *admission.Caller, req *wire.AbortTxnRequest, reply func(wire.Message, error)) {
			b.txns.Abort(req.Producer, func(err error) { reply(&wire.AbortTxnResponse{}, err) })
		}),
	}
}

func (b *Broker) txnPeerCalls() map[wire.API]func(*wire.Call) {
	return map[wire.API]func(*wire.Call){
		wire.APIJoinTxn: handlePeer(func(req *wire.JoinTxnRequest, reply func(wire.Message, error)) {
			b.txns.Join(*req, func(number int64, err error) { reply(&wire.JoinTxnResponse{Number: number}, err) })
		}),
		wire.APIWriteMarkers: handlePeer(func(req *wire.WriteMarkersRequest, reply func(wire.Message, error)) {
			b.participant.WriteMarkers(req.Marker, req.Partitions, func(marked []wire.PartitionID) { reply(&wire.WriteMarkersResponse{Done: marked}, nil) })
		}),
		wire.APIResolveTxn: handlePeer(func(req *wire.ResolveTxnRequest, reply func(wire.Message, error)) {
			b.txns.Resolve(*req, func(resp wire.ResolveTxnResponse, err error) { reply(&resp, err) })
		}),
		wire.APIListTxns: handlePeer(func(req *wire.ListTxnsRequest, reply func(wire.Message, error)) {
			b.txns.List(*req, func(resp *wire.ListTxnsResponse, err error) { reply(resp, err) })
		}),
	}
}

// commitTxnOffsets makes a group's offsets part of p's transaction.
func (b *Broker) commitTxnOffsets(p txn.Producer, member wire.GroupMember, offsets []wire.GroupOffset, done func(error)) {
	b.stageOffsets(p, group.TxnCommit{GroupMember: member, Offsets: offsets}, done)
}

func (b *Broker) stageOffsets(p txn.Producer, commit group.TxnCommit, done func(error)) {
	commit.Producer, commit.Verify = p.ID, func(shard int32, done func(int64, error)) {
		b.participant.Verify(p, wire.PartitionID{Topic: coord.GroupsTopic, Partition: shard}, done)
	}
	b.groups.CommitTxn(commit, done)
}

func (b *Broker) writeTxnMetrics(w *metrics.Writer) {
	now := b.env.Now()
	s := b.txns.Stats(now)
	var held wire.Offset
	for p := range b.partitionsInTxns { // these also show when the coordinator is down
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
