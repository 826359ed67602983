package broker

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/delay"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/broker/internal/shard"
	"github.com/teralog/teralog/broker/internal/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// releaseAckTimeout bounds how long a leader holds a release that is not replicated.
const releaseAckTimeout = 10 * time.Second

// delayService holds delayed records and releases them.
func (b *Broker) delayService() (service, error) {
	moves := delayMoves{b}
	b.delays = delay.NewCoordinator(delay.Config{
		Shards: b.shardConfig(wire.DelayCoordinator), Net: b.net, Leader: b.partitionLeader, Barrier: b.barrier, Mirroring: moves.mirroring,
		Verify: func(p wire.TxnProducer, shard int32, done func(int64, error)) {
			b.participant.Verify(txn.Native(p), wire.PartitionID{Topic: coord.DelaysTopic, Partition: shard}, done)
		},
		Dropped: func(id wire.PartitionID, records int64) {
			b.event(EventDelaysDropped, slog.Uint64("id", uint64(id.Topic)), slog.Int("part", int(id.Partition)), slog.Int64("records", records))
		},
		Lost: func(id wire.PartitionID, acknowledged wire.Epoch) {
			if failback, _ := b.Image().Rewind(id); failback > max(acknowledged, 0) && b.lossEpoch(id) <= acknowledged {
				return // a promotion makes the log forget its producers
			}
			b.event(EventDelaysLost, slog.Uint64("id", uint64(id.Topic)), slog.Int("part", int(id.Partition)))
		},
	})
	b.joinTxns(coord.DelaysTopic, b.delays.EndTxn, b.delays.ListStaged)
	return service{
		calls: map[wire.API]func(*wire.Call){
			wire.APISchedule:     handle(b, b.schedule),
			wire.APICancelDelay:  handle(b, moves.serveCancel),
			wire.APIExportDelays: handle(b, moves.serveExport),
			wire.APIListDelays: handle(b, func(_ *admission.Caller, req *wire.ListDelaysRequest, reply func(wire.Message, error)) {
				b.delays.List(*req, func(resp *wire.ListDelaysResponse, err error) { reply(resp, shard.ListingError(err)) })
			}),
		},
		peer: map[wire.API]func(*wire.Call){
			wire.APIRelease:      handlePeer(b.releaseDelayed),
			wire.APIImportDelays: handlePeer(moves.serveImport),
			wire.APICancelDelay:  handlePeer(moves.cancelHere),
		},
		health:  b.delays.Health,
		metrics: b.writeDelayMetrics,
		changed: func(*coord.Image) { b.delays.Refresh() },
		drain:   b.delays.Close,
	}, nil
}

// schedule applies the target topic's rules now, so that the release cannot be refused for them.
func (b *Broker) schedule(who *admission.Caller, req *wire.ScheduleRequest, reply func(wire.Message, error)) {
	id := wire.PartitionID{Topic: req.Batch.Topic(), Partition: req.Batch.Partition()}
	topic, err := b.data.ResolveFor(who, wire.OpWrite, b.Image(), id)
	err = cmp.Or(req.Batch.VerifyProduce(wire.BatchLimits{MaxBatch: wire.MaxScheduleBytes, MaxRecords: wire.MaxScheduleBytes}), err)
	if err == nil {
		err = b.admitDelayed(who, topic, id, int64(len(req.Batch)))
	}
	if err != nil {
		b.barriers.Confirm(id, err, func(err error) { reply(nil, err) })
		return
	}
	s := delay.Schedule{ScheduleRequest: req, MaxBatchBytes: int(topic.Config.MaxBatchBytes)}
	b.delays.Schedule(s, func(resp wire.ScheduleResponse, err error) { reply(&resp, err) })
}

// admitDelayed checks the topic's quota and the disk of the target's delay shard.
func (b *Broker) admitDelayed(who *admission.Caller, topic *coord.Topic, target wire.PartitionID, bytes int64) error {
	now, quota := b.env.Now(), b.admission.TopicQuota(who, topic)
	err := cmp.Or(b.admission.CheckPriority(who, topic, now), quota.Check(now, true))
	if p := b.set.Replica(wire.PartitionID{Topic: coord.DelaysTopic, Partition: b.delays.Shard(target)}); p != nil && err == nil {
		err = b.admission.CheckDisk(p.Dir(), admission.Refuse)
	}
	if err == nil {
		quota.Charge(now, bytes, 1)
		b.data.NoteAccess(who, wire.OpWrite, topic, bytes)
	}
	return err
}

// releaseDelayed appends due records to a partition that this broker leads.
func (b *Broker) releaseDelayed(req *wire.ReleaseRequest, reply func(wire.Message, error)) {
	partition, err := b.ledPartition(wire.PartitionID{Topic: req.Batch.Topic(), Partition: req.Batch.Partition()})
	if err == nil {
		err = cmp.Or(req.Batch.Verify(), delay.CheckRelease(req, partition.View().Epoch, b.env.Now()), delayMoves{b}.checkRelease(partition.ID(), req))
	}
	if err != nil {
		reply(nil, err)
		return
	}
	p := &dataplane.Produce{Acks: wire.AcksAll, Timeout: releaseAckTimeout, Batches: []wire.Batch{req.Batch}, Validated: true}
	p.Done = func(err error) {
		switch r := p.Results[0]; {
		case err != nil:
			reply(nil, err)
		case r.Code == wire.CodeReadOnly:
			delayMoves{b}.settleRelease(partition, req.Batch, r.Message, reply)
		case r.Code != wire.CodeOK:
			reply(nil, &wire.Error{Code: r.Code, Message: r.Message})
		case r.Base < 0: // a live coordinator repeats only its latest batch
			reply(nil, wire.CodeSequenceReused)
		default:
			reply(&wire.ReleaseResponse{Epoch: r.Epoch}, nil)
		}
	}
	b.data.Produce(p)
}

func (b *Broker) writeDelayMetrics(w *metrics.Writer) {
	s := b.delays.Stats()
	w.Gauge("teralog_delay_pending_records", "Delayed records that this broker coordinates and has not delivered.", float64(s.Pending))
	w.Gauge("teralog_delay_overdue_seconds", "How long the most overdue of them has been due.", s.Overdue.Seconds())
	w.Counter("teralog_delay_scheduled_total", "Delayed records accepted.", float64(s.Scheduled))
	w.Counter("teralog_delay_released_total", "Delayed records delivered.", float64(s.Released))
	w.Counter("teralog_delay_cancelled_total", "Delayed records cancelled.", float64(s.Cancelled))
	w.Family("teralog_delay_lateness_seconds", metrics.Histogram, "Time from a record's due time to its acknowledged delivery.")
	w.Histogram(&b.delays.Lateness)
}
