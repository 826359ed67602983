package repl

import (
	"errors"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Interrupted reports whether the replica is offline only because a change of its
// log ran out of space or descriptors. Dropping and opening it recovers it.
func (p *Partition) Interrupted() bool { return p.interrupted.Load() && p.dir.disk.Err() == nil }

// checkFailure goes offline if the directory has failed or background work has panicked.
func (p *Partition) checkFailure() {
	why := p.dir.disk.Err()
	if why == nil {
		why = p.loop.guard.Err()
	}
	if why != nil && p.loop.Err() == nil {
		p.goOffline(why)
	}
}

// goOffline takes the partition out of service permanently. The waiting writes may
// or may not survive, so their error is indefinite.
func (p *Partition) goOffline(why error) {
	p.markOffline(why)
	p.failWaiting(wire.Errorf(wire.CodeStorageError, "%v", why))
}

// markOffline publishes that the partition is offline.
func (p *Partition) markOffline(why error) {
	p.loop.err = wire.Errorf(wire.CodeOffline, "the partition is offline: %v", why)
	p.loop.withUpkeep, p.loop.unsettled = true, true
	p.log.flush.Abandon()
	p.interrupted.Store(errors.Is(why, storage.ErrInterrupted))
	p.readable = p.dir.disk.Err() != nil && !errors.Is(why, ErrHangs)
	p.publish()
	p.publisher.emit(Event{Kind: PartitionOffline, Err: why})
}

// failWaiting ends everything that waits on an offline partition. Writes and trims get err.
func (p *Partition) failWaiting(err error) {
	p.writer.fail(err)
	p.fetches.Close()
	p.leader.trims.Fail(err)
	p.follower.stop()
	p.follower.backfill.end()
	p.leader.drain.end()
	p.log.editor.RunDeferred(mem.Now{})
}

// recoverPanic is deferred in the event loop, and goes offline after a panic.
func (p *Partition) recoverPanic() {
	v := recover()
	if v == nil {
		return
	}
	why := p.loop.guard.LogPanic("event loop", v)
	p.log.endAppend()
	// Each request is removed before its callback runs, so every attempt makes
	// progress even if callbacks panic.
	for !p.failAfterPanic(why) {
	}
}

// failAfterPanic fails all requests, including those that the iteration had not
// reached. It returns false if it panicked too.
func (p *Partition) failAfterPanic(why error) (done bool) {
	defer func() { done = recover() == nil }()
	if p.loop.Err() == nil {
		p.markOffline(why)
	}
	p.failWaiting(wire.Errorf(wire.CodeInternal, "%v", why))
	for i := range p.loop.tasks {
		t := &p.loop.tasks[i]
		for len(t.writes) > 0 {
			w := &t.writes[0]
			t.writes = t.writes[1:]
			w.refuse(p.loop.Err())
		}
	}
	p.upkeep.handleRequests(mem.Now{})
	p.loop.completions.run(mem.Now{})
	return true
}
