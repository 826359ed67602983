package raftstore

import (
	"fmt"
	"iter"

	"github.com/teralog/teralog/raft"
)

// step does one of the things that raft.Driver does with a store.
func (p *process) step() {
	switch n := p.rand.IntN(12); {
	case p.background != nil && p.oneIn(3):
		p.finishSnapshot()
	case p.synced.vote.Term == 0 || n < 1:
		p.vote()
		p.sync()
	case n < 6:
		p.append(p.synced.last())
	case n < 8:
		p.vote()
		p.append(p.uncommitted())
	case n < 9:
		p.vote()
		p.install()
	default:
		p.beginSnapshot()
	}
	if p.next == nil && p.oneIn(4) {
		p.probe()
	}
}

// uncommitted returns an index from the commit index to the last one.
func (p *process) uncommitted() raft.Index {
	return p.committed + raft.Index(p.rand.IntN(int(p.synced.last()-p.committed)+1))
}

// retry repeats a call until a shortage is over, and reports whether the process lives.
func (p *process) retry(call func() error) bool {
	for attempt := 0; p.next == nil; attempt++ {
		err := call()
		if err != nil && attempt == 200 {
			err = fmt.Errorf("a shortage never ends: %v", err)
		}
		if p.ok(err) {
			return true
		}
	}
	return false
}

func (p *process) vote() {
	p.pending.vote = raft.Vote{Term: p.synced.vote.Term + 1, For: eight}
	trace("VOTE", p.pending.vote.Term)
	p.retry(func() error { return p.store.SetVote(p.pending.vote) })
}

func (p *process) sync() {
	if p.retry(p.store.Sync) {
		p.settle(p.pending)
	}
}

func (p *process) append(after raft.Index) {
	p.pending = p.pending.replace(after, 1+p.rand.IntN(5))
	p.durable = after
	trace("APPEND", after+1, "to", p.pending.last())
	entries := p.pending.entriesAfter(after)
	p.retry(func() error { return p.store.Append(entries) })
	p.sync()
}

// install takes a leader's snapshot, which conflicts with the log or lies beyond it.
func (p *process) install() {
	p.pending = p.pending.replace(p.uncommitted(), 1+p.rand.IntN(5))
	p.installing = p.pending.last()
	trace("INSTALL", p.installing)
	s, state := p.pending.snapshot(p.installing)
	half := s.Size / 2
	p.retry(func() error { return p.store.Stage(s, 0, state[:half]) })
	p.retry(func() error { return p.store.Stage(s, half, state[half:]) })
	if p.retry(func() error { return p.store.Install(s) }) {
		p.snapshot, p.committed = s.Index, s.Index
		p.settle(p.pending)
	}
}

func (p *process) beginSnapshot() {
	p.committed = p.uncommitted()
	if p.committed == p.snapshot || p.background != nil {
		return
	}
	s, state := p.synced.snapshot(p.committed)
	if p.oneIn(3) {
		trace("SNAPSHOT", s.Index)
		p.saved(s, p.store.SaveSnapshot(s, state, p.snapshot))
		return
	}
	trace("PREPARE", s.Index)
	b := &backgroundSnapshot{snapshot: s}
	b.resume, _ = iter.Pull(func(yield func(struct{}) bool) {
		b.yield = yield
		b.outcome = p.store.Prepare(s, state)
		b.done = true
	})
	p.background = b
}

func (p *process) finishSnapshot() {
	b := p.background
	b.finish()
	p.background = nil
	if b.snapshot.Index <= p.snapshot { // a leader's has overtaken it
		p.store.DiscardPrepared()
		return
	}
	trace("SAVE PREPARED", b.snapshot.Index)
	p.saved(b.snapshot, p.store.SavePrepared(b.snapshot, b.outcome, p.snapshot))
}

func (p *process) saved(s raft.Snapshot, err error) {
	if p.ok(err) {
		p.snapshot = s.Index
	}
}

// A backgroundSnapshot runs Store.Prepare as a coroutine, one disk call at a time.
type backgroundSnapshot struct {
	snapshot      raft.Snapshot
	outcome       error
	running, done bool
	resume        func() (struct{}, bool)
	yield         func(struct{}) bool
}

// switchSides passes control from the coroutine to the driver, or the other way.
func (b *backgroundSnapshot) switchSides() {
	if b.running {
		b.yield(struct{}{})
		return
	}
	b.running = true
	b.resume()
	b.running = false
}

func (b *backgroundSnapshot) finish() {
	for !b.done {
		b.switchSides()
	}
}
