package repl

import (
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/isr"
	"github.com/teralog/teralog/repl/internal/pending"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A leader decides which writes are allowed, how far the high watermark may rise,
// and which ISR to propose. The event loop owns it.
type leader struct {
	// Constant.
	set      *Set // for the controller's callbacks and the state of the node
	loop     *eventLoop
	role     *role
	events   *publisher
	log      *localLog
	writer   *writer
	source   *fetch.Source
	repairer *repair.Repairer

	// Fetch sessions call Report, so the loop too needs mu for the followers' progress.
	mu      sync.Mutex
	counted wire.Offset // this replica's part in bound
	bound   wire.Offset // the last result of commitBound
	tracker isr.Tracker // of this leader epoch; zero unless leading

	ready   bool          // View.Ready at the last advance
	trims   pending.Trims // empty unless leading
	drain   drain         // ends with the leader epoch
	unfitIn *Assignment   // under which LeaderUnfit was last reported
	omitted omittedAborts // its numbers outlast the leader epoch

	handOvers handOvers // because of an unreadable segment; outlasts the leader epoch
}

// reset begins a leader epoch with t, or ends one with the zero Tracker.
func (l *leader) reset(t isr.Tracker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tracker, l.ready, l.omitted.idle = t, false, false
}

func (l *leader) hasFollowers() bool { return len(l.tracker.Followers) > 0 }

// assignFollowers gives the tracker the current assignment.
func (l *leader) assignFollowers(now mem.Now) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, c := l.role.current, &l.set.config
	l.tracker.Eligible = func(n wire.NodeID, brokerEpoch int64) bool { return c.Eligible(l.log.name.ID, n, brokerEpoch) }
	l.tracker.TooFewRacks, l.tracker.MinLagTime = a.TooFewRacks && !mem.Mutant("commit on one rack"), a.MinLagTime
	l.tracker.Assign(c.Self, a.PartitionEpoch, a.Replicas, a.ISR, a.MinISR, now.Mono)
	for i := range l.tracker.Followers {
		f := &l.tracker.Followers[i]
		f.Delays = l.set.delaysOf(f.Node)
	}
	l.source.MarkChanged()
}

// refusal returns why the partition's role forbids w, or nil.
func (l *leader) refusal(w *Write) error {
	switch {
	case l.loop.Err() != nil:
		return l.loop.Err()
	case !l.role.leading, w.Fenced && w.Epoch != l.role.epoch:
		return errNotLeader
	case l.suspended():
		return errSuspended
	case l.drain.on, l.role.current.HandOver:
		return errDraining
	case l.loop.withUpkeep && l.repairer.Incomplete():
		return errRepairing
	case w.Acks == wire.AcksAll && l.tracker.BelowMinimum():
		refused, _ := l.belowMinimum()
		return refused
	}
	return nil
}

// belowMinimum returns the errors for new and for waiting requests while the ISR cannot commit.
func (l *leader) belowMinimum() (refused, late error) {
	if a := l.role.current; len(a.ISR) >= a.MinISR {
		return errMinRacks, errMinRacksAfter
	}
	return errMinISR, errMinISRAfter
}

// contested reports whether an electable replica may still hold records of earlier
// epochs that this leader lacks.
func (l *leader) contested() bool {
	return !l.tracker.Matched() && len(l.role.current.Replicas) > 1
}

// commitBound returns the offset up to which the high watermark may rise.
func (l *leader) commitBound(now mem.Now) wire.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counted = l.log.flush.Counted()
	l.bound = min(l.counted, l.tracker.Advance(l.log.flush.End(), now.Mono))
	return l.bound
}

// Report implements fetch.Leader. Any goroutine may call it.
func (l *leader) Report(node wire.NodeID, brokerEpoch int64, at *peer.ReplicaPosition, now time.Duration) (taken, commits bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	bound, taken := l.tracker.Progress(node, brokerEpoch, at, now)
	return taken, taken && min(l.counted, bound) > l.bound
}

// readPositions gives the tracker the followers' newest positions, if they have changed, and returns
// the offset below which all have compacted. One from another leader epoch or a diverging log is no progress.
func (l *leader) readPositions(changed bool) (cleanedByAll wire.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, log := &l.tracker, l.log.view()
	if !changed {
		return t.Cleaned(log.Cleaned())
	}
	t.LagTime, t.LagRecords = l.log.settings.lagTime(), l.log.settings.LagRecords
	t.SyncMode, t.FlushAwaited = l.log.flush.SyncMode(), l.writer.txns.awaited
	for i := range t.Followers {
		f := &t.Followers[i]
		t.Disconnect(f)
		brokerEpoch, at, ok := l.source.Position(f.Node)
		if !ok || at.LeaderEpoch != l.role.epoch || brokerEpoch < f.BrokerEpoch {
			continue
		}
		if code, _, _ := fetch.Compare(log, at.LastEpoch, at.End, l.role.current.rewriteEpoch() > 0); code == wire.CodeOK {
			t.Report(f, brokerEpoch, &at)
		}
	}
	return t.Cleaned(log.Cleaned())
}

// settled is the leader's part of upkeep.settled.
func (l *leader) settled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ready && len(l.trims.All()) == 0 && l.drain.done == nil && !l.role.current.HandOver && l.tracker.Settled()
}

// failUnreachable fails the requests that wait for followers if too few are left.
// It reports whether the leader is suspended.
func (l *leader) failUnreachable() (suspended bool) {
	if l.tracker.BelowMinimum() {
		_, late := l.belowMinimum()
		l.writer.replicated.Fail(late)
		l.writer.txns.waiting.Fail(late)
		l.trims.Fail(late)
	}
	if !l.suspended() {
		return false
	}
	l.writer.replicated.Fail(errSuspendedLate)
	if l.writer.local.AwaitCommit {
		l.writer.local.Fail(errSuspendedLate)
	}
	l.writer.txns.waiting.Fail(errSuspendedLate)
	l.trims.Fail(errSuspendedLate)
	return true
}

// advance does the work that follows the publication of a View, given its Ready.
func (l *leader) advance(ready bool, now mem.Now) {
	if ready && !l.ready {
		l.events.emitInEpoch(Event{Kind: LeaderReady})
	}
	l.ready = ready
	l.maybeResign()
	l.completeTrims()
	l.checkDrain(now)
	if l.hasFollowers() && !l.loop.Closing() {
		l.proposeISR(now)
	}
}

// deadline returns when advance must run again, or 0.
func (l *leader) deadline(now mem.Now) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return earliest(now, l.drain.deadline, l.tracker.Deadline(l.log.offsets.end, now.Mono))
}

// proposeISR asks the controller for the change that the tracker wants, if any.
func (l *leader) proposeISR(now mem.Now) {
	l.mu.Lock()
	members, ok := l.tracker.Propose(l.log.offsets.highWatermark, l.log.offsets.end, now.Mono)
	handOver := !ok && l.role.current.HandOver && l.drained() && l.tracker.BeginProposal(now.Mono)
	l.mu.Unlock()
	if !ok && !handOver {
		return
	}
	c := ISRChange{
		ID:             l.log.name.ID,
		LeaderEpoch:    l.role.epoch,
		PartitionEpoch: l.role.current.PartitionEpoch,
		ISR:            []Member{{l.set.config.Self, l.set.fetchClient.BrokerEpoch()}},
	}
	for _, f := range members {
		c.ISR = append(c.ISR, Member{f.Node, f.BrokerEpoch})
	}
	if handOver {
		c.ISR = nil
	}
	l.set.config.ProposeISR(c, func(error) {
		l.loop.Post(func(now mem.Now) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.tracker.Answered(c.PartitionEpoch, now.Mono)
		})
	})
}

// reportISR counts and reports a committed change of the ISR.
func (l *leader) reportISR(old, isr []wire.NodeID) {
	if slices.ContainsFunc(old, func(n wire.NodeID) bool { return !slices.Contains(isr, n) }) {
		l.set.count.shrinks.Add(1)
	}
	if slices.ContainsFunc(isr, func(n wire.NodeID) bool { return !slices.Contains(old, n) }) {
		l.set.count.expands.Add(1)
	}
	l.events.emitInEpoch(Event{Kind: ISRChanged})
}
