package repl

import (
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A publisher shows one partition to other goroutines, through Views and events.
// Any goroutine may call its methods, unless they say otherwise.
type publisher struct {
	id     wire.PartitionID
	dir    *storage.Dir
	config *SetConfig
	count  *replicationCounters
	role   *role
	loop   *eventLoop

	view     atomic.Pointer[View]                   // the newest; only the loop stores
	next     *View                                  // holds a changed log that is not yet published, or nil; owned by the loop
	reported atomic.Pointer[[]storage.CorruptRange] // the damage at the last ReportDamage
}

// publish stores a new View if anything in it has changed, and queues the change
// for the followers.
func (p *Partition) publish() {
	pub, o := &p.publisher, p.log.offsets
	err, sealed := p.loop.Err(), p.log.settings.Sealed
	contested, incomplete := false, p.incomplete()
	var epochStart, deferFrom, flushAwaited wire.Offset
	if p.role.leading { // a follower's iteration touches none of that memory
		contested, epochStart = p.leader.contested(), p.leader.tracker.EpochStart
		deferFrom, flushAwaited = p.leader.deferFrom(), p.writer.txns.awaited
	}
	old, v := pub.view.Load(), pub.next
	if v == nil {
		sameOffsets := old.Committed == o.highWatermark && old.Stable == o.stable && old.Flushed == o.flushed &&
			old.CleanedByAll == p.log.cleanedByAll && old.flushAwaited == flushAwaited
		sameRole := old.Epoch == p.role.epoch && old.Leading == p.role.leading && old.contested == contested
		if sameOffsets && sameRole && old.Err == err && old.sealed == sealed && old.incomplete == incomplete {
			return
		}
		v = &View{Log: old.Log}
	}
	pub.next = nil

	v.Start, v.End = o.start, o.end
	v.Stable, v.Committed = o.stable, o.highWatermark
	v.Flushed, v.Oldest = o.flushed, p.log.flush.Oldest()
	v.CleanedByAll = p.log.cleanedByAll
	v.deferFrom, v.flushAwaited = deferFrom, flushAwaited
	v.Leading = p.role.leading
	v.Epoch, v.EpochStart = p.role.epoch, epochStart
	v.Err, v.Reads = err, p.readable
	v.sealed, v.contested, v.incomplete = sealed, contested, incomplete
	v.rewriteEpoch = p.role.current.rewriteEpoch()
	pub.view.Store(v)
	p.set.Notify(p)
	if p.source.Fetched() {
		p.source.Announce(old.forFetch(), v.forFetch())
	}
}

// attach makes log build its views inside the next View, which saves an allocation
// per append. Event loop only.
func (pub *publisher) attach(log *storage.Log) {
	log.PlaceViews(func() *storage.View {
		both := new(struct {
			View
			log storage.View
		})
		pub.next, both.Log = &both.View, &both.log
		return both.Log
	})
}

// detach undoes attach before another goroutine takes the log. Event loop only.
func (pub *publisher) detach(log *storage.Log) {
	log.PlaceViews(func() *storage.View { return new(storage.View) })
}

// setLog gives the next View a log view that was built while detached. Event loop only.
func (pub *publisher) setLog(v *storage.View) { pub.next = &View{Log: v} }

// LogView implements checkpoint.Publisher.
func (pub *publisher) LogView() (*storage.View, error) {
	v := pub.view.Load()
	return v.Log, v.Err
}

// FetchView implements fetch.Publisher.
func (pub *publisher) FetchView() fetch.View { return pub.view.Load().forFetch() }

// emit reports an event of the partition.
func (pub *publisher) emit(e Event) {
	e.Dir, e.ID = pub.dir, pub.id
	pub.config.emit(e)
}

// emitInEpoch reports an event of the current leader epoch. Event loop only.
func (pub *publisher) emitInEpoch(e Event) {
	e.Epoch = pub.role.epoch
	pub.emit(e)
}

// ReportDamage reports the damage that any reader has found since the last call.
func (pub *publisher) ReportDamage() {
	all, old := pub.view.Load().Log.Damage(), pub.reported.Load()
	var known []storage.CorruptRange
	if old != nil {
		known = *old
	}
	if slices.Equal(all, known) || !pub.reported.CompareAndSwap(old, &all) {
		return
	}
	for _, d := range all {
		if repair.Covers(known, d) {
			continue
		}
		pub.emit(Event{Kind: DamageFound, Err: &d, From: d.From, To: d.To})
		if len(pub.role.newest.Load().Replicas) > 1 {
			pub.loop.Wake() // starts the repair
		}
	}
}

// ReportRepaired implements repair.Publisher. Event loop only.
func (pub *publisher) ReportRepaired(d storage.CorruptRange) {
	pub.count.repairs.Add(1)
	pub.emitInEpoch(Event{Kind: LogRepaired, From: d.From, To: d.To})
}
