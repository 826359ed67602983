package coordinators

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// releaseAckTimeout bounds how long a leader holds a release that is not replicated.
const releaseAckTimeout = 10 * time.Second

// Delays takes delayed records into their coordinator, and from there into their partitions.
type Delays struct {
	coordinator *delay.Coordinator
	node        *node.Node
	data        *dataplane.Plane
	topics      *delayTopics
	mirrors     Mirrors
	newID       func() wire.UUID
}

func newDelays(c Config, txns *Txns, resized func(wire.TopicID)) *Delays {
	n, l := c.Node, Locator{c.Node}
	d := &Delays{node: n, data: c.Data, mirrors: c.Mirrors, newID: c.NewID, topics: &delayTopics{node: n, admission: c.Data.Admission}}
	d.coordinator = delay.NewCoordinator(delay.Config{
		Shards: c.shardConfig(wire.DelayCoordinator), Net: n.Net(), Leader: l.partitionLeader, Barrier: n.Barrier, Mirroring: d.mirroring,
		Topics: d.topics, Clock: c.DelayTime, Quarantine: c.quarantineDelays, Resized: resized,
		Delivered: d.noteDelivery, CheckDelivery: d.checkDelivery, Erased: c.Erased,
		EraseAfter: c.EraseDelaysAfter, DelayStart: n.DelayStart,
		Authorize: func(w delay.Writer, id wire.TopicID) error {
			t := n.Image().TopicByID(id)
			if t == nil || c.CheckDelivery == nil {
				return nil
			}
			return c.CheckDelivery(w.User, w.Via, t.Name, w.Foreign)
		},
		Verify: func(p wire.TxnProducer, shard int32, target wire.TopicID, done func(int64, error)) {
			txns.Participant.VerifyFor(target, txn.Native(p), wire.PartitionID{Topic: coord.DelaysTopic, Partition: shard}, done)
		},
		Dropped: func(id wire.PartitionID, records int64) {
			c.Events.Record(events.DelaysDropped, slog.Uint64("id", uint64(id.Topic)), slog.Int("part", int(id.Partition)), slog.Int64("records", records))
		},
		Rewound: func(id wire.PartitionID, from, to wire.Offset) { c.recordRewind(id, from, to) },
		Lost: func(id wire.PartitionID, acknowledged wire.Epoch) {
			if failback, _ := n.Image().Rewind(id); failback > max(acknowledged, 0) && l.lossEpoch(id) <= acknowledged {
				return // a promotion makes the log forget its producers
			}
			if n.Image().ImportEpoch(id.Topic) > max(acknowledged, 0) && l.lossEpoch(id) <= acknowledged {
				return // a restored log knows only the producers that have records in it
			}
			if t := n.Image().TopicByID(id.Topic); t != nil && strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix) && l.lossEpoch(id) <= acknowledged {
				return // the shard of another delay.target has released there
			}
			c.Events.Record(events.DelaysLost, slog.Uint64("id", uint64(id.Topic)), slog.Int("part", int(id.Partition)))
		},
	})
	d.topics.coordinator, d.topics.refresh = d.coordinator, c.Work.NewQueue("delay topics", 1, 1).NewTask(d.topics.findRoutes)
	txns.enlist(c, coord.DelaysTopic, d.coordinator.EndTxn, d.coordinator.ListStaged)
	return d
}

// Coordinator returns the coordinator of the shards led here.
func (d *Delays) Coordinator() *delay.Coordinator { return d.coordinator }

// Schedule stores records until they are due. It applies the target topic's rules now,
// and only the caller's right to write is checked again at the release.
func (d *Delays) Schedule(who *admission.Caller, req *wire.ScheduleRequest, reply func(wire.Message, error)) {
	id := wire.PartitionID{Topic: req.Batch.Topic(), Partition: req.Batch.Partition()}
	topic, err := d.data.ResolveFor(who, wire.OpWrite, d.node.Image(), id)
	err = cmp.Or(req.Batch.VerifyProduce(wire.BatchLimits{MaxBatch: wire.MaxScheduleBytes, MaxRecords: wire.MaxScheduleBytes}), err)
	if err == nil {
		err = d.data.CheckTimeAhead(req.Batch, &topic.Config, d.node.Now().Wall)
	}
	if err == nil {
		err = d.admit(who, topic, id, int64(len(req.Batch)))
	}
	if err != nil {
		d.node.Barriers().Confirm(id, err, func(err error) { reply(nil, err) })
		return
	}
	s := delay.Schedule{ScheduleRequest: req, MaxBatchBytes: int(topic.Config.MaxBatchBytes)}
	if who != nil {
		s.User = who.Identity()
		s.Refusal = d.data.CheckTenant(topic, req.Batch, true, true)
	}
	d.data.Announce(who, topic, func(err error) { reply(nil, err) }, func(end func()) {
		d.data.NoteAccess(who, wire.OpWrite, topic, int64(len(req.Batch)), dataplane.Delayed)
		end()
		d.schedule(s, reply)
	})
}

// schedule first reserves the memory for a batch that expands: its decompressed records, and the pages that they become.
func (d *Delays) schedule(s delay.Schedule, reply func(wire.Message, error)) {
	var reserved dataplane.Reservation
	store := func() {
		d.coordinator.Schedule(s, func(resp wire.ScheduleResponse, err error) {
			reserved.Release()
			reply(&resp, err)
		})
	}
	if size := s.Batch.RecordsLength(); s.Batch.Codec() == wire.None || size <= dataplane.MaxUnreservedBytes {
		store()
	} else if err := d.data.Reserve(&reserved, 3*int64(size), store); err != nil {
		reply(nil, err)
	}
}

// admit checks the topic's quota and the disk of the target's delay shard.
func (d *Delays) admit(who *admission.Caller, topic *coord.Topic, target wire.PartitionID, bytes int64) error {
	now, quota := d.node.Now(), d.data.Admission.TopicQuota(who, topic)
	err := cmp.Or(refuseSchedule(d.node.Image(), topic), d.data.Admission.CheckPriority(who, topic, now), quota.Check(now, true))
	if p := d.node.Set().Replica(wire.PartitionID{Topic: coord.DelaysTopic, Partition: d.coordinator.Shard(target)}); p != nil && err == nil {
		err = d.data.Admission.CheckDisk(p.Dir(), admission.Refuse)
	}
	if err == nil {
		quota.Charge(now, bytes, 1)
	}
	return err
}

// List describes what is pending in one shard.
func (d *Delays) List(who *admission.Caller, req *wire.ListDelaysRequest, reply func(wire.Message, error)) {
	var searched *coord.Topic
	if req.Search != nil { // it shows values, so it counts as a read
		topic, err := d.data.ResolveFor(who, wire.OpRead, d.node.Image(), wire.PartitionID{Topic: req.Topic})
		if err = cmp.Or(err, req.Search.Check()); err != nil {
			reply(nil, err)
			return
		}
		searched = topic
	}
	readable := func(id wire.TopicID) bool {
		t := d.node.Image().TopicByID(id)
		return t != nil && who.May(wire.OpRead, wire.ResourceTopic, t.Name)
	}
	d.coordinator.List(*req, readable, func(resp *wire.ListDelaysResponse, err error) {
		var bytes int64
		if err == nil {
			err = d.noteListing(who, resp.Records)
			for _, m := range resp.Matches {
				bytes += int64(len(m.Key) + len(m.Value))
			}
		}
		if searched != nil {
			d.data.NoteAccess(who, wire.OpRead, searched, bytes, dataplane.Delayed)
		}
		reply(resp, shard.ListingError(err))
	})
}

// noteListing audits the keys that a listing shows to the readers of their topics.
func (d *Delays) noteListing(who *admission.Caller, records []wire.PendingRecord) error {
	image, bytes := d.node.Image(), map[wire.TopicID]int64{}
	for _, r := range records {
		bytes[r.ID.Target.Topic] += int64(len(r.Key))
	}
	for _, id := range slices.Sorted(maps.Keys(bytes)) {
		if t := image.TopicByID(id); t != nil && who.May(wire.OpRead, wire.ResourceTopic, t.Name) {
			if err := d.data.CheckAudit(who, wire.OpRead, t); err != nil {
				return err
			}
			d.data.NoteAccess(who, wire.OpRead, t, bytes[id], dataplane.Delayed)
		}
	}
	return nil
}

func (d *Delays) checkDelivery(id wire.TopicID) error {
	return d.data.CheckAudit(new(admission.Caller), wire.OpWrite, d.node.Image().TopicByID(id))
}

// noteDelivery audits delivered records as writes of the users who scheduled them. A delay
// topic does not store who produced a record, so the trail names that topic instead.
func (d *Delays) noteDelivery(id wire.PartitionID, base wire.Offset, runs []delay.Run, done func(error)) {
	gate := new(transport.Gate)
	defer gate.Then(done)
	t := d.node.Image().TopicByID(id.Topic)
	if t == nil {
		return
	}
	if _, audited := d.data.Audits(wire.OpWrite, t); !audited {
		return
	}
	if err := d.checkDelivery(t.ID); err != nil {
		gate.Fail(err)
		return
	}
	for _, run := range runs {
		who, detail := &admission.Caller{Principal: auth.Name(run.Writer.User), Gate: gate}, "delivered when due"
		if run.Writer.Via != "" {
			who.Principal, detail = "@broker", "delivered from "+run.Writer.Via
		}
		var ranges []dataplane.OffsetRange
		if base >= 0 {
			ranges = append(ranges, dataplane.OffsetRange{Partition: id.Partition, First: base, Last: base + run.Count - 1})
			base += run.Count
		}
		d.data.NoteAccess(who, wire.OpWrite, t, 0, detail, ranges...)
	}
}

// Release appends due records to a partition that this broker leads.
func (d *Delays) Release(req *peer.ReleaseRequest, reply func(wire.Message, error)) {
	partition, err := d.node.Leader(wire.PartitionID{Topic: req.Batch.Topic(), Partition: req.Batch.Partition()})
	now := d.node.Now()
	if err == nil {
		err = cmp.Or(req.Batch.Verify(), delay.CheckRelease(req, partition.View().Epoch, d.coordinator.At(now)), d.checkRelease(partition.ID(), req))
	}
	if err != nil {
		reply(nil, err)
		return
	}
	p := &dataplane.Produce{Acks: wire.AcksAll, Timeout: releaseAckTimeout, Batches: []wire.Batch{req.Batch}, Validated: true}
	p.MinTime = min(req.Due, now.Wall) // the clock may be set back before the append
	p.Done = func(err error) {
		switch r := p.Results[0]; {
		case err != nil:
			reply(nil, err)
		case r.Code == wire.CodeReadOnly:
			d.settleRelease(partition, req.Batch, r.Message, reply)
		case r.Code != wire.CodeOK:
			reply(nil, &wire.Error{Code: r.Code, Message: r.Message})
		case r.Base < 0: // a live coordinator repeats only its latest batch
			reply(nil, wire.CodeSequenceReused)
		default:
			reply(&peer.ReleaseResponse{Epoch: r.Epoch, Base: r.Base}, nil)
		}
	}
	d.data.Produce(p)
}

// reportDenied reports the records that wait for their writers' rights.
func (d *Delays) reportDenied(r *health.Report) {
	for _, denied := range d.coordinator.Denied() {
		if t := d.node.Image().TopicByID(denied.ID.Topic); t != nil {
			cause := fmt.Sprintf("delayed records for %s/%d wait (%d): %v",
				t.Name, denied.ID.Partition, denied.Records, denied.Why)
			r.Warning("delays_denied", cause, "teralog delay ls "+health.Quote(t.Name))
		}
	}
}

func (d *Delays) writeMetrics(w *metrics.Writer) {
	s := d.coordinator.Stats()
	w.Gauge("teralog_delay_pending_records", "Delayed records that this broker coordinates and has not delivered.", float64(s.Pending))
	w.Gauge("teralog_delay_overdue_seconds", "How long the most overdue of them has been due.", s.Overdue.Seconds())
	w.Counter("teralog_delay_scheduled_total", "Delayed records accepted.", float64(s.Scheduled))
	w.Counter("teralog_delay_released_total", "Delayed records delivered.", float64(s.Released))
	w.Counter("teralog_delay_cancelled_total", "Delayed records cancelled.", float64(s.Cancelled))
	w.Counter("teralog_delay_cancel_missed_total", "Cancellations of an id or a key that found no pending record, as when they came too late.", float64(s.Missed))
	var denied int64
	for _, t := range d.coordinator.Denied() {
		denied += t.Records
	}
	w.Gauge("teralog_delay_denied_records", "Delayed records that wait for their writer's right to write.",
		float64(denied))
	lag, _ := d.coordinator.Intake()
	w.Gauge("teralog_delay_topic_lag_records", "Committed offsets of delay topics that this broker has yet to take.", float64(lag))
	w.Counter("teralog_delay_invalid_total", "Records of delay topics that cannot be delivered and go to NAME.invalid.", float64(s.Invalid))
	w.Family("teralog_delay_lateness_seconds", metrics.Histogram, "Time from a record's due time to its acknowledged delivery.")
	w.Histogram(&d.coordinator.Lateness)
}

// CountOfUser counts the records of one shard that need a user's rights.
func (d *Delays) CountOfUser(_ *admission.Caller, req *wire.UserDelaysRequest, reply func(wire.Message, error)) {
	d.coordinator.CountOfUser(req.Shard, req.User, func(records int64, err error) {
		reply(&wire.UserDelaysResponse{Pending: records}, shard.ListingError(err))
	})
}

// Scrub serves an erasure's request to the leader of a shard.
func (d *Delays) Scrub(req *peer.ScrubDelaysRequest, reply func(wire.Message, error)) {
	d.coordinator.Scrub(*req, func(resp *peer.ScrubDelaysResponse, err error) { reply(resp, err) })
}
