package sweeper

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A sweep is one search for the retries and dead letters of some erasures' records.
type sweep struct {
	Sweeper
	*erasure.Service
	erasures []*sweptErasure
	topics   []string
	origins  map[origin]original
}

type sweptErasure struct {
	erased.Header
	found bool
	parts []erased.Part // to add
	notes []coord.Op
}

// An origin is what a copy says of its original.
type origin struct {
	topic     string
	partition int32
	offset    wire.Offset
	time      int64
}

// An original is an erased record.
type original struct {
	erasure   *sweptErasure
	notBefore int64 // see erased.MayBeCopy
}

func newSweep(sw Sweeper, s *erasure.Service, headers []erased.Header) *sweep {
	w := &sweep{Sweeper: sw, Service: s, origins: map[origin]original{}}
	for _, h := range headers {
		e := &sweptErasure{Header: h}
		w.erasures, w.topics = append(w.erasures, e), append(w.topics, h.Topics...)
		for p := range erased.Parts(s.Node.Image(), h.ID) {
			if p.Older || !slices.Contains(h.Topics, p.Topic) {
				continue
			}
			var created int64
			if t := s.Node.Image().TopicByID(p.Partition.Topic); t != nil {
				created = t.Created
			}
			for _, r := range p.Records() {
				key, o := origin{p.Topic, p.Partition.Partition, r.Offset, r.Time}, original{e, min(r.AppendTime, created)}
				if known, found := w.origins[key]; !found || o.notBefore < known.notBefore {
					w.origins[key] = o
				}
			}
		}
	}
	w.topics = slices.Compact(slices.Sorted(slices.Values(w.topics)))
	return w
}

// owner returns the erasure of a copy's original, or nil. arrived is when the copy first came to its topic, or will come.
func (w *sweep) owner(e *handlertopic.Envelope, arrived int64) *sweptErasure {
	if o := w.origins[origin{e.Topic, e.Partition, e.Offset, e.Time}]; erased.MayBeCopy(arrived, o.notBefore) {
		return o.erasure
	}
	return nil
}

// ownerOfStored is owner for a record in a batch with some append time. It also returns the envelope, and the arrival.
func (w *sweep) ownerOfStored(r *wire.Record, appendTime int64) (_ *sweptErasure, _ handlertopic.Envelope, arrived int64) {
	e, sealed := handlertopic.Open(*r)
	if !sealed {
		return nil, e, 0
	}
	_, arrived = handlertopic.First(r, appendTime)
	return w.owner(&e, arrived), e, arrived
}

// run follows the way that copies travel, so that one which moves on meanwhile is met later.
func (w *sweep) run(co *task.Coro) error {
	image := w.Node.Image()
	for _, e := range w.erasures {
		for _, t := range w.Copies(image, e.Topics) {
			if t.Trashed() {
				e.notes = append(e.notes, erased.NoteOp(e.ID, wire.ErasureStatement{State: wire.ErasureRemains, Subject: t.Name,
					Detail: "it may have copies, and was in the trash; purge it, or erase again after an undelete"}))
			}
		}
	}
	copies := slices.DeleteFunc(w.Copies(image, w.topics), (*coord.Topic).Trashed)
	for _, kind := range []func(string) bool{wire.IsRetryTopic, wire.IsDeadLetterTopic} {
		for _, t := range copies {
			if !kind(t.Name) || len(w.origins) == 0 {
				continue
			}
			if err := w.sweepTopic(co, t); err != nil {
				return fmt.Errorf("%s: %w", t.Name, err)
			}
		}
	}
	if !slices.ContainsFunc(w.erasures, (*sweptErasure).foundNoMore) {
		return nil
	}
	remnants, err := w.remnants(co, copies)
	for _, e := range w.erasures {
		for _, p := range remnants {
			if p.Erasure = e.ID; e.foundNoMore() {
				e.parts = append(e.parts, p)
			}
		}
		if e.foundNoMore() { // a quarantined file may be all that is left of a record
			e.parts = append(e.parts, erased.Part{Erasure: e.ID, Partition: erased.NoPartition})
		}
	}
	return err
}

// foundNoMore reports whether this search is the erasure's last. Only then can no further copy be trimmed or delivered.
func (e *sweptErasure) foundNoMore() bool { return e.Phase == erased.Sweeping && !e.found }

// sweepTopic meets a delayed copy that is delivered meanwhile at least once.
func (w *sweep) sweepTopic(co *task.Coro, t *coord.Topic) error {
	if err := w.cancelPending(co, t); err != nil {
		return err
	}
	for n := range int32(len(t.States)) {
		id := wire.PartitionID{Topic: t.ID, Partition: n}
		stored, err := w.search(co, id)
		if err != nil {
			return err
		}
		discards := n == 0 && wire.IsDeadLetterTopic(t.Name) && t.Config.Mirror == coord.MirrorNone // a copy or a sealed topic takes no writes
		var letters []erased.Part
		for _, e := range w.erasures {
			if len(stored[e]) == 0 {
				continue
			}
			if parts := erased.NewParts(erased.Part{Erasure: e.ID, Partition: id, Topic: t.Name}, stored[e]); discards {
				letters = append(letters, parts...)
			} else {
				e.parts = append(e.parts, parts...)
			}
		}
		if len(letters) > 0 {
			if err := w.discard(co, t, letters); err != nil {
				return err
			}
		}
	}
	return nil
}

// search returns the copies in a partition, also those of open and aborted transactions.
func (w *sweep) search(co *task.Coro, id wire.PartitionID) (map[*sweptErasure]wire.ErasedRecords, error) {
	stored := map[*sweptErasure]wire.ErasedRecords{}
	end, err := w.offset(co, id, wire.Latest)
	if err != nil || mem.Mutant("erasure misses stored copies") {
		return nil, err
	}
	return stored, w.scan(co, id, 0, end, false, func(r *wire.Record, b wire.Batch) error {
		if e, _, _ := w.ownerOfStored(r, b.AppendTime()); e != nil {
			e.found, stored[e] = true, append(stored[e], b.Position(r))
		}
		return nil
	})
}

// maxCancellations bounds the requests of cancelPending at a time.
const maxCancellations = 16

// cancelPending cancels the copies that are delayed for a topic.
func (w *sweep) cancelPending(co *task.Coro, t *coord.Topic) error {
	var idle []wire.DelaySession
	for _, shard := range w.delayShards() {
		cancel := func(co *task.Coro, m wire.DelayMatch) error {
			envelope, sealed := handlertopic.Open(m.Record())
			e := w.owner(&envelope, m.ID.Due)
			if !sealed || e == nil || mem.Mutant("erasure misses delayed copies") {
				return nil
			}
			if e.found = true; len(idle) == 0 {
				idle = append(idle, wire.DelaySession{ID: w.NewID()})
			}
			req := &wire.CancelDelayRequest{Session: idle[0], ID: m.ID}
			idle = idle[1:]
			req.Session.Sequence++
			err := w.ask(co, shard, req, new(wire.CancelDelayResponse), nil)
			idle = append(idle, req.Session)
			if err == nil {
				e.Cancelled++
			} else if errors.Is(err, wire.CodeUnknownDelay) { // it is being delivered, or its transaction is open
				return nil
			}
			return err
		}
		ask := func(req, resp wire.Message) error { return w.ask(co, shard, req, resp, nil) }
		req := wire.ListDelaysRequest{Shard: shard.Partition, Topic: t.ID, Search: new(wire.Filter), Whole: true}
		if err := delaysearch.Each(req, ask, func(matches []wire.DelayMatch) error { return task.Each(co, maxCancellations, matches, cancel) }); err != nil {
			return fmt.Errorf("delay coordinator %d: %w", shard.Partition, err)
		}
	}
	return nil
}

func (w *sweep) delayShards() (ids []wire.PartitionID) {
	if t := w.Node.Image().TopicByID(coord.DelaysTopic); t != nil {
		for n := range int32(len(t.States)) {
			ids = append(ids, wire.PartitionID{Topic: t.ID, Partition: n})
		}
	}
	return ids
}

// remnants returns the parts that remove what no search can see: the trimmed records of the topics with copies,
// those of delay topics in the mirrors' old cuts, and the delivered and cancelled records in the pages of delays.
func (w *sweep) remnants(co *task.Coro, copies []*coord.Topic) (parts []erased.Part, _ error) {
	image := w.Node.Image()
	var targets []wire.TopicID
	for _, name := range w.topics {
		if t := image.AnyTopic(name); t != nil {
			targets = append(targets, t.ID)
		}
	}
	for _, t := range copies {
		targets = append(targets, t.ID)
		kind := wire.Earliest
		if t.Config.DelayTarget != "" { // its records are on their way out
			kind = wire.Latest
		}
		for n := range int32(len(t.States)) {
			id := wire.PartitionID{Topic: t.ID, Partition: n}
			offset, err := w.offset(co, id, kind)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", t.Name, err)
			}
			if (offset > 0 || !t.Config.Held()) && !mem.Mutant("erasure leaves trimmed copies") {
				parts = append(parts, erased.Part{Partition: id, Topic: t.Name, PurgeTo: cmp.Or(offset, erased.NothingTrimmed)})
			}
		}
	}
	if t := image.TopicByID(coord.MirrorsTopic); t != nil {
		id := wire.PartitionID{Topic: t.ID}
		end, err := w.offset(co, id, wire.Latest)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.Name, err)
		}
		if end > 0 && !mem.Mutant("erasure leaves a mirror's old cuts") {
			parts = append(parts, erased.Part{Partition: id, Topic: t.Name, CompactTo: end})
		}
	}
	for _, id := range w.delayShards() {
		name := w.Node.Image().TopicByID(id.Topic).Name
		end, err := w.scrubDelays(co, id, targets)
		if err != nil {
			return nil, fmt.Errorf("delay coordinator %d: %w", id.Partition, err)
		}
		if end > 0 && !mem.Mutant("erasure leaves delivered delays") {
			parts = append(parts, erased.Part{Partition: id, Topic: name, CompactTo: end})
		}
	}
	return parts, nil
}

// scrubDelays has a shard replace its pages that hold spent records, and returns the offset below which those pages lie.
func (w *sweep) scrubDelays(co *task.Coro, shard wire.PartitionID, targets []wire.TopicID) (wire.Offset, error) {
	req := &peer.ScrubDelaysRequest{Shard: shard.Partition, Topics: targets, Before: -1}
	for {
		resp := new(peer.ScrubDelaysResponse)
		err := w.atLeader(co, shard, func(leader wire.NodeID) error { return w.callPeer(co, leader, req, resp) })
		if err != nil || !resp.More {
			return resp.End, err
		}
		req.Before = resp.Before
	}
}
