package repl

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/isr"
	"github.com/teralog/teralog/wire"
)

// An Assignment is the committed metadata of one partition.
type Assignment struct {
	Leader         wire.NodeID // wire.NoNode: the replica neither leads nor follows
	LeaderEpoch    wire.Epoch
	PartitionEpoch int32
	Replicas, ISR  []wire.NodeID
	MinISR         int
	// UncleanEpoch is the newest leader epoch whose election may have lost
	// committed records, 0 if there was none. Only committed records of older
	// epochs may be truncated.
	UncleanEpoch wire.Epoch
	// Records from RewindOffset on that were written before RewindEpoch are void
	// after a failback. Every replica moves them to quarantine. 0: none are.
	RewindEpoch  wire.Epoch
	RewindOffset wire.Offset
	// Adding says that a move is adding this replica, and may delete another as
	// soon as this one is in sync.
	Adding bool
}

const defaultLagTime = 5 * time.Second

var (
	errNotLeader   = &wire.Error{Code: wire.CodeNotLeader, Message: "this broker does not lead the partition"}
	errDraining    = &wire.Error{Code: wire.CodeNotLeader, Message: "leadership of the partition is moving to another broker"}
	errSteppedDown = &wire.Error{Code: wire.CodeTimeout, Message: "the leader changed while the request waited; it may still take effect"}
	errMinISR      = &wire.Error{Code: wire.CodeNotEnoughReplicas, Message: "fewer replicas are in sync than min.insync.replicas", RetryAfter: 100 * time.Millisecond}
	errMinISRAfter = &wire.Error{Code: wire.CodeNotEnoughReplicasAfterAppend, Message: "the in-sync replicas fell below min.insync.replicas while the request waited; it may still take effect"}
)

// Assign gives the replica its role. Calls must come in metadata order; the
// latest one wins. The partition keeps a's slices and does not change them.
func (p *Partition) Assign(a Assignment) {
	p.assigned.Store(&a)
	p.poke()
}

// Configure changes the settings of a running partition.
func (p *Partition) Configure(st Settings) {
	p.configured.Store(&st)
	p.poke()
}

// IntactEnd returns the end of the log without any damaged tail, and the leader
// epoch of the batch before it. Elections among untrusted replicas compare them.
func (p *Partition) IntactEnd() (wire.Epoch, wire.Offset) {
	v := p.View().Log
	end := v.IntactEnd()
	return v.EpochBefore(end), end
}

// applyAssignment changes the role to the newest assignment, unless a job owns the log.
func (p *Partition) applyAssignment(now mem.Now) {
	a, old := p.assigned.Load(), p.role
	if a == old || p.down != nil || p.job.ownsLog {
		return
	}
	leads := a.Leader == p.set.config.Self
	if !p.rewound(a) || leads && !p.continuesArchive() {
		return
	}
	p.role, p.replicated = a, true
	if a.Leader != old.Leader || a.LeaderEpoch != old.LeaderEpoch {
		p.unfollow()
		p.endDrain()
		p.leader.epoch = a.LeaderEpoch
		switch {
		case leads:
			p.becomeLeader()
		case p.leading:
			p.stepDown(old.LeaderEpoch)
		}
	} else if leads && !slices.Equal(a.ISR, old.ISR) {
		p.noteISR(old.ISR, a.ISR)
	}
	if self := p.set.config.Self; leads {
		p.assignFollowers(now)
	} else if slices.Contains(old.ISR, self) && !slices.Contains(a.ISR, self) {
		p.follower.near = false
	}
}

// becomeLeader begins a leader epoch. It needs no fsync: the metadata holds the
// epoch, and a restarted broker never resumes one.
func (p *Partition) becomeLeader() {
	p.log.NoteEpoch(p.leader.epoch)
	v := p.log.View()
	_, start := v.EpochEnd(p.leader.epoch - 1)
	p.leading, p.ready = true, false
	p.setTracker(isr.Tracker{EpochStart: start, MinStart: v.Start()})
	p.publish()
	p.emit(Event{Kind: BecameLeader, From: start})
}

// stepDown answers the waiting requests with an indefinite code, because the
// next leader may have their records.
func (p *Partition) stepDown(epoch wire.Epoch) {
	p.leading, p.ready, p.leader.followed = false, false, false
	p.setTracker(isr.Tracker{})
	p.publish()
	p.leader.fail(errSteppedDown)
	p.failTrims(errSteppedDown)
	p.waiters.wakeAll()
	p.set.event(Event{Kind: SteppedDown, Dir: p.dir.dir, ID: p.id, Epoch: epoch})
}

// applySettings takes in the newest settings. Leaving sync mode has to wait
// until the disk no longer promises that every counted record is flushed.
func (p *Partition) applySettings() {
	st := p.configured.Load()
	if st == p.settings || p.down != nil || p.job.running || p.markedSync && st.Flush != Sync {
		return
	}
	p.settings = st
	p.log.SetOptions(st.Log)
	p.leader.flush.configure(*st)
	p.feeds.reported.Store(true)
}

func (s *Settings) lagTime() time.Duration { return cmp.Or(s.LagTime, defaultLagTime) }

// refusal returns why the partition's role forbids w, or nil.
func (p *Partition) refusal(w *Write) error {
	switch {
	case p.down != nil:
		return p.down
	case !p.leading, w.Fenced && w.Epoch != p.leader.epoch:
		return errNotLeader
	case p.suspended():
		return errSuspended
	case p.drain.on:
		return errDraining
	case p.stateIncomplete():
		return errRepairing
	case w.Acks == wire.AcksAll && p.tracker.BelowMinimum():
		return errMinISR
	}
	return nil
}

// A drain stops writes so that leadership can move without failing any.
type drain struct {
	on       bool
	deadline time.Duration
	done     func() // nil once called
}

// Drain makes the leader refuse new writes with NOT_LEADER until the next leader
// epoch or Resume. done is called once, when everything appended is committed
// and acknowledged, after timeout, or when that cannot happen. It must not block.
func (p *Partition) Drain(timeout time.Duration, done func()) {
	accepted := p.post(func(now mem.Now) {
		p.endDrain()
		if !p.leading || p.down != nil {
			done()
			return
		}
		p.drain = drain{on: true, deadline: now.Mono + timeout, done: done}
	})
	if !accepted {
		done()
	}
}

// Resume ends a Drain after which leadership did not move.
func (p *Partition) Resume() { p.post(func(mem.Now) { p.endDrain() }) }

func (p *Partition) endDrain() {
	p.drain.on = false
	p.drain.finish()
}

func (d *drain) finish() {
	if done := d.done; done != nil {
		d.done, d.deadline = nil, 0
		done()
	}
}

func (p *Partition) checkDrain(now mem.Now) {
	drained := p.offsets.committed == p.offsets.end && p.leader.unacked() == 0
	if drained || now.Mono >= p.drain.deadline || p.tracker.BelowMinimum() {
		p.drain.finish()
	}
}

// emit reports an event of this partition in its current leader epoch.
func (p *Partition) emit(e Event) {
	e.Dir, e.ID, e.Epoch = p.dir.dir, p.id, p.leader.epoch
	p.set.event(e)
}
