package repl

import (
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/turns"
	"github.com/teralog/teralog/wire"
)

// A backfill is a new replica's copying of its leader's log, for a move or in place of lost
// files. The first result needs no turn, so empty and small partitions never wait.
// The event loop owns it.
type backfill struct {
	client    *fetch.Client
	turn      *turns.Copy
	urgent    atomic.Bool  // see SetUnderReplicated
	trimmed   atomic.Int64 // see ExpectTrim
	created   bool         // the log has not caught up since it was created
	marked    bool         // its folder says so for the next start, until it is in sync
	throttled bool         // the fetch client counts it
	waiting   bool         // for its turn; no position is reported
}

// paceBackfill decides whether the replica may fetch. It runs in every role.
func (f *follower) paceBackfill(now mem.Now) {
	b := &f.backfill
	b.created = b.created && !f.caughtUp && !f.role.inSync()
	// Only assignments change the mark, so that a fetcher does not wait for the disk.
	if mark := (b.marked || b.created && f.fetching()) && !f.role.inSync(); mark != b.marked {
		b.marked = mark
		_ = f.log.storage.MarkBackfill(mark) // a wrong mark changes only the pace after a restart
	}
	b.setThrottled(b.created && f.fetching())
	b.waiting = !b.turn.Update(f.backfillClass(), f.role.current.Leader, now.Mono)
	if b.waiting {
		f.cursor.Stop() // or each new session would send it a result
	}
}

// end frees what an offline replica holds.
func (b *backfill) end() {
	b.setThrottled(false)
	b.turn.Update(turns.None, wire.NoNode, 0)
}

func (b *backfill) setThrottled(on bool) {
	if b.throttled != on {
		b.throttled = on
		b.client.CountBackfill(on)
	}
}

// fetching reports whether the replica has a leader to copy from.
func (f *follower) fetching() bool {
	return !f.role.leading && f.role.current.Leader != wire.NoNode && !f.disputed
}

func (f *follower) backfillClass() turns.Class {
	switch a := f.role.current; {
	case !f.behind || !f.fetching() || f.role.inSync():
		return turns.None
	case f.caughtUp || !a.Adding && !f.backfill.created: // it has only fallen behind
		return turns.Exempt
	case len(a.ISR) < a.MinISR || a.TooFewRacks: // writes wait for it
		return turns.Exempt
	case int64(f.leaderStart) < f.backfill.trimmed.Load():
		return turns.Exempt
	case !a.Adding || f.backfill.urgent.Load():
		return turns.Urgent
	}
	return turns.Routine
}

// SetUnderReplicated says whether a partition lacks a replica, so that its move to this node
// goes before other moves. Call it before Assign.
func (s *Set) SetUnderReplicated(id wire.PartitionID, lacks bool) {
	if p := s.get(id); p != nil {
		p.follower.backfill.urgent.Store(lacks)
	}
}

// ExpectTrim says that the leader has deleted the records below start. A replica that waits for
// its turn fetches until it has learned of that, so that they can be purged in time.
func (s *Set) ExpectTrim(id wire.PartitionID, start wire.Offset) {
	p := s.get(id)
	if p == nil {
		return
	}
	old := p.follower.backfill.trimmed.Swap(int64(start))
	if old != int64(start) && p.View().Start < start {
		p.loop.Wake()
	}
}

// Backfill reports whether a new replica waits for its turn to copy the leader's log, and whether it has
// had turns for a minute without gaining on the leader.
func (s *Set) Backfill(id wire.PartitionID) (waiting, stuck bool) {
	p := s.get(id)
	if p == nil {
		return false, false
	}
	turn := p.follower.backfill.turn
	return turn.Waiting(), turn.Stuck()
}

// WaitingBackfills returns how many replicas wait for their turn.
func (s *Set) WaitingBackfills() int { return s.backfills.Waiting() }

// SetBackfillRate sets the limit that replaces a SetCatchUpRate of 0 while a replica that Open
// has created is catching up for the first time, as on a replaced disk. 0 removes it.
func (s *Set) SetBackfillRate(rate int64) { s.fetchClient.SetBackfillRate(rate) }
