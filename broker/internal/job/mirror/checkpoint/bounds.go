package checkpoint

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const boundsEvery = time.Second

// A boundSender knows which bounds each broker has. The zero value has sent none.
type boundSender struct {
	dueAt time.Duration
	all   boundMap
	// What all is made of.
	base  standby.Topics
	links links

	flushes map[wire.TopicID]*flushWait // of the compacted topics
	waiting []wire.TopicID              // those whose bounds will rise with time

	sent map[wire.NodeID]*sentBounds
}

type boundMap = cow.Map[wire.TopicID, *topicBounds] // by the ids in the source

type topicBounds struct {
	topic  *coord.Topic
	bounds []fetch.Bound // by partition
}

type sentBounds struct {
	all      boundMap
	version  fetch.BoundsVersion
	busy     bool
	crowding []wire.TopicID // its last response
}

// updateBounds reports whether one of them rests on observed progress.
func (k *Checkpointer) updateBounds() (observed bool) {
	b, c := &k.bounds, k.copies()
	due := slices.AppendSeq(append(k.base.Changed(b.base), changedLinks(c.links, b.links)...), c.absent.All())
	b.all, b.base, b.links = cow.Fork(b.all), k.base.Topics, c.links
	due, b.waiting = append(due, b.waiting...), nil
	progress := cmp.Or(k.poller.before, &c.view)
	for _, source := range cut.Distinct(due) {
		l := c.link(source)
		if l == nil {
			cow.Set(&b.all, source, nil)
			delete(b.flushes, source)
			continue
		}
		t, bounds := k.base.For(source, l.Topic.ID), make([]fetch.Bound, len(l.Topic.States))
		for n := range int32(len(bounds)) {
			id := wire.PartitionID{Topic: l.Topic.ID, Partition: n}
			if t != nil {
				bounds[n] = fetch.Bound{Trim: t.End(n).Start, Settled: t.Refilled(n).Stable}
			} else if !k.awaits(*l) { // any cut that it joins is queued, or later than progress
				bounds[n].Trim, bounds[n].Settled = k.queue.Floor(source, id, progress.Progress(source, id).Stable)
				observed = true
			}
		}
		if t != nil && meta.IsHandlerTopic(l.Topic.Name) && k.offsets.limitTrims(t, bounds) { // no other copy follows trims
			b.waiting, k.poller.changedAt = append(b.waiting, source), k.s.Now().Mono
		}
		if l.Topic.Config.Cleanup.Compacts() {
			k.awaitFlush(source, t, bounds, l.Topic.Config.FlushInterval)
		} else {
			delete(b.flushes, source)
		}
		if old := cow.Get(b.all, source); old == nil || old.topic != l.Topic || !slices.Equal(old.bounds, bounds) {
			cow.Set(&b.all, source, &topicBounds{l.Topic, bounds})
		}
	}
	return observed
}

// awaitFlush lowers the bounds of a compacted topic. t is nil if the base lacks it.
func (k *Checkpointer) awaitFlush(source wire.TopicID, t *standby.Topic, bounds []fetch.Bound, interval time.Duration) {
	b := &k.bounds
	if b.flushes == nil {
		b.flushes = map[wire.TopicID]*flushWait{}
	}
	w := b.flushes[source]
	if rewinds := k.s.Image().TableVersion(coord.RewindTable); w == nil || w.rewinds != rewinds {
		w = &flushWait{rewinds: rewinds}
		b.flushes[source] = w
	}
	version, at := int64(0), k.s.Now().Wall // a wait on this cluster's clock begins anew when the topic joins the base
	if t != nil {
		version, at = k.r.Version, k.base.TimeOf(t)
	}
	if w.lower(bounds, version, at, interval) {
		b.waiting = append(b.waiting, source)
		if t == nil || k.r.FailureOf(t.Copy(0)) == nil { // a stopped topic's time stands still
			k.poller.changedAt = k.s.Now().Mono // no bounds are sent while the base is only renewed
		}
	}
}

// on yields the bounds of a broker's replicas. t may be nil.
func (t *topicBounds) on(node wire.NodeID) iter.Seq2[wire.PartitionID, fetch.Bound] {
	return func(yield func(wire.PartitionID, fetch.Bound) bool) {
		for n := 0; t != nil && n < len(t.bounds); n++ {
			if slices.Contains(t.topic.States[n].Replicas, node) && !yield(wire.PartitionID{Topic: t.topic.ID, Partition: int32(n)}, t.bounds[n]) {
				return
			}
		}
	}
}

// encodeBounds returns what takes a broker from the old bounds to all.
func encodeBounds(node wire.NodeID, old, all boundMap) (data []byte) {
	for before, after := range cow.Diff(all, old) {
		if before != nil && (after == nil || after.topic != before.topic) {
			for id := range before.on(node) {
				data = fetch.AppendBound(data, id, fetch.Bound{})
			}
		}
		for id, bound := range after.on(node) {
			data = fetch.AppendBound(data, id, bound)
		}
	}
	return data
}

// sendBounds tells each broker how far it may compact, upload and trim its replicas.
func (k *Checkpointer) sendBounds(co *task.Coro, r *upstream.Instance) error {
	if k.stopped || k.s.Now().Mono < k.bounds.dueAt {
		return nil
	}
	k.bounds.dueAt = k.s.Now().Mono + boundsEvery
	if k.updateBounds() { // a successor's base may have the topic
		if err := co.Wait(func(done func(error)) { k.store.Confirm(k.epoch, done) }); err != nil {
			return err
		}
	}
	sent := map[wire.NodeID]*sentBounds{}
	for _, b := range k.s.Image().Brokers() {
		if !b.Fenced {
			sent[b.Node] = cmp.Or(k.bounds.sent[b.Node], new(sentBounds))
			k.sendBoundsTo(b.Node, sent[b.Node], r)
		}
	}
	k.bounds.sent = sent
	return nil
}

// sendBoundsTo calls even without a change, so that a broker which has lost its bounds says so.
func (k *Checkpointer) sendBoundsTo(node wire.NodeID, sent *sentBounds, r *upstream.Instance) {
	keepSending := func() { // none are sent while the base is only renewed
		if k.s.Image().Load(node).Replicas > 0 {
			k.poller.changedAt = k.s.Now().Mono
		}
	}
	if sent.busy {
		keepSending()
		return
	}
	o, all := BoundsRequest{Address: k.address(r)}, k.bounds.all
	o.BoundsBefore, o.Bounds = sent.version, fetch.BoundsVersion{Epoch: k.epoch, At: k.s.Now().Mono}
	req := cut.NewRequest(Actions, o, encodeBounds(node, sent.all, all))
	sent.busy = true
	resp := new(wire.MirrorCutResponse)
	var crowding []wire.TopicID
	finish := k.s.Then(func(err error) {
		*sent = sentBounds{crowding: crowding}
		if err != nil {
			keepSending()
		} else {
			sent.all, sent.version = all, o.Bounds
		}
	})
	k.s.Net.Call(node, peernet.Service, req, resp, func(err error) {
		if err == nil {
			_, err = cut.Decode(resp.Body, nil, &crowding)
		}
		finish(err)
	})
}

// releaseCrowding takes out of the base the topics whose records beyond it fill a disk. The copy could
// otherwise never reach the next cut. They are then uploaded and compacted as in a first copy, and join again later.
// Without a source nothing more arrives, and the base is worth most, so it then stays.
func (k *Checkpointer) releaseCrowding(co *task.Coro) error {
	stuck := len(k.queue.Cuts()) > 0 && k.s.Now().Mono-max(k.baseAt, k.releasedAt) > failingAfter
	if !stuck || k.poller.problem != nil || k.stopped || !k.r.Pulls() {
		return nil
	}
	var crowding []wire.TopicID
	for _, sent := range k.bounds.sent {
		crowding = append(crowding, sent.crowding...)
	}
	if len(crowding) == 0 {
		return nil
	}
	// The waiting cuts would bound the topics too, and could bring one back behind the topics that it is tied to.
	k.queue, k.releasedAt = standby.Queue{}, k.s.Now().Mono
	if crowding = slices.DeleteFunc(cut.Distinct(crowding), k.released.Has); len(crowding) == 0 {
		return nil
	}
	if err := k.save(co, k.base.Without(crowding)); err != nil {
		return err
	}
	k.released, k.endedIn = k.released.With(crowding...), k.r.Version
	return nil
}

// FlushSlack allows for a slow flush in the source. By default a broker refuses writes once one takes half as long.
const FlushSlack = 10 * time.Second

// maxFlushStep is the most that the time between two cuts counts for, since the source may have been down.
const maxFlushStep = FlushSlack / 2

// A flushWait keeps a copy from being compacted in favour of records that a power loss may still take
// from the source. The mirror would then have to empty the copy, just when the source is in trouble.
type flushWait struct {
	flushed []wire.Offset // by partition, the source has flushed the records below
	next    []wire.Offset // replaces flushed once it is old enough; nil: nothing waits
	age     time.Duration // for how long the source has run with next
	seenAt  int64         // the previous now, in Unix milliseconds
	version int64         // of the mirror's record; under another, a rewind may have replaced the records of next
	rewinds int64         // the version of coord.RewindTable for which flushed holds
}

// lower takes the bounds of a cut of the source at now, and lowers them to what is flushed.
// It reports whether that holds any back, so that it must be called again as time passes.
func (w *flushWait) lower(bounds []fetch.Bound, version, now int64, flushInterval time.Duration) (waits bool) {
	if w.version != version {
		w.next, w.version = nil, version
	}
	w.age += time.Duration(min(max(now-w.seenAt, 0), maxFlushStep.Milliseconds())) * time.Millisecond
	w.seenAt = now
	if w.next != nil && w.age > flushInterval+FlushSlack {
		w.flushed, w.next = w.next, nil
	}
	settled := make([]wire.Offset, len(bounds))
	for n := range bounds {
		var flushed wire.Offset
		if n < len(w.flushed) {
			flushed = w.flushed[n]
		}
		settled[n] = bounds[n].Settled
		if settled[n] > flushed {
			bounds[n].Settled, waits = flushed, true
		}
	}
	if waits && w.next == nil {
		w.next, w.age = settled, 0
	}
	return waits
}
