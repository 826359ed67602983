package repl

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/isr"
	"github.com/teralog/teralog/repl/internal/repair"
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
	// Tiered says that records below the leader's first batch may not have expired.
	Tiered bool
	// UnverifiedEpoch is the newest leader epoch that a stale copy may have begun, or 0.
	// Records of older epochs are copied to quarantine before they are truncated.
	UnverifiedEpoch wire.Epoch
	// Records from RewindOffset on that were written before RewindEpoch are void
	// after a failback. Every replica moves them to quarantine. 0: none are.
	RewindEpoch  wire.Epoch
	RewindOffset wire.Offset
	// RewindRestart is where the log begins anew if retention or compaction has passed RewindOffset.
	RewindRestart wire.Offset
	// Adding says that a move is adding this replica, and may delete another as
	// soon as this one is in sync.
	Adding bool
	// HandOver makes the leader refuse writes, and propose an empty ISR once its
	// in-sync followers have its whole log.
	HandOver bool
	// DoubtsLeader says that the leader may be a stale copy, has committed nothing, and has not been compared
	// with this log. A follower then reports LeaderDoubted and waits, instead of truncating.
	DoubtsLeader bool
	// TooFewRacks says that the ISR spans fewer racks than min.insync.racks, and so commits
	// nothing. RacksNeedLeader says that it would without the leader.
	TooFewRacks, RacksNeedLeader bool
	// Remote, unless empty, holds the only followers whose fetches keep a leader with stale
	// metadata from being suspended. The others may be cut off together with it.
	Remote []wire.NodeID
	// MinLagTime is how long a follower must be behind before the leader proposes to drop
	// it, whatever the Settings say.
	MinLagTime time.Duration
}

// rewriteEpoch returns the newest epoch that may have given up committed records, or 0.
func (a *Assignment) rewriteEpoch() wire.Epoch { return max(a.UncleanEpoch, a.RewindEpoch) }

// A replica has one of these assignments while an edit prepares its log for the real one.
var (
	rewinding  = &Assignment{Leader: wire.NoNode, LeaderEpoch: wire.NoEpoch} // see ensureRewound
	restarting = &Assignment{Leader: wire.NoNode, LeaderEpoch: wire.NoEpoch} // see ensureContinuesArchive
)

// A role says whether a replica leads or follows. Once the partition is open, only
// the functions of this file change it.
type role struct {
	self    wire.NodeID                // this node; constant
	newest  atomic.Pointer[Assignment] // from Assign; any goroutine may load it
	archive archiveWait

	// Owned by the event loop.
	current *Assignment // in effect; lags behind newest during a log edit
	epoch   wire.Epoch  // the leader epoch of the last real assignment
	leading bool        // this node leads in epoch
}

func (r *role) leadsIn(epoch wire.Epoch) bool { return r.leading && r.epoch == epoch }

func (r *role) inSync() bool { return slices.Contains(r.current.ISR, r.self) }

// Assign gives the replica its role. Calls must come in metadata order; the
// latest one wins. The partition keeps a's slices and does not change them.
func (p *Partition) Assign(a Assignment) {
	p.role.newest.Store(&a)
	p.loop.Poll()
}

// applyAssignment puts the newest assignment into effect, once the log is fit for it.
func (p *Partition) applyAssignment(now mem.Now) {
	a, old := p.role.newest.Load(), p.role.current
	if a == old || !p.log.usable() {
		return
	}
	leads, wasInSync := a.Leader == p.role.self, p.role.inSync()
	if !p.ensureRewound(a) || leads && !p.ensureContinuesArchive(a) {
		return
	}
	p.setRole(a)
	if a.Leader != old.Leader || a.LeaderEpoch != old.LeaderEpoch {
		p.follower.stop()
		p.leader.drain.end()
		p.writer.endDeferrals()
		p.role.epoch = a.LeaderEpoch
		switch {
		case leads:
			p.becomeLeader()
		case p.role.leading:
			p.stepDown(old.LeaderEpoch)
		}
	} else if leads && !slices.Equal(a.ISR, old.ISR) {
		p.leader.reportISR(old.ISR, a.ISR)
	} else if p.follower.disputed && old.DoubtsLeader && !a.DoubtsLeader {
		p.follower.stop() // it starts over
	}
	if leads {
		p.leader.assignFollowers(now)
	} else if wasInSync && !p.role.inSync() {
		p.follower.leftISR()
	}
}

// setRole makes a the current assignment.
func (p *Partition) setRole(a *Assignment) {
	p.role.current = a
	p.set.Notify(p)
	var rewound wire.Epoch
	if p.configured.Load().Log.Compacted { // in other logs, void records replace none
		rewound = a.RewindEpoch
	}
	p.repairer.Assign(repair.Assignment{
		Self:           p.role.self,
		Leader:         a.Leader,
		LeaderEpoch:    a.LeaderEpoch,
		RewindEpoch:    rewound,
		PartitionEpoch: a.PartitionEpoch,
		Replicas:       a.Replicas,
		ISR:            a.ISR,
		BelowMinimum:   len(a.ISR) < min(a.MinISR, len(a.Replicas)),
	})
}

// becomeLeader begins a leader epoch. It needs no fsync: the metadata holds the
// epoch, and a restarted broker never resumes one.
func (p *Partition) becomeLeader() {
	p.log.storage.NoteEpoch(p.role.epoch)
	v := p.log.view()
	_, start := v.EpochEnd(p.role.epoch - 1)
	p.role.leading = true
	p.leader.reset(isr.Tracker{EpochStart: start, MinStart: v.Start()})
	p.publish()
	p.publisher.emitInEpoch(Event{Kind: BecameLeader, From: start})
}

// stepDown fails the waiting requests with an indefinite code, because the next
// leader may have their records.
func (p *Partition) stepDown(epoch wire.Epoch) {
	p.role.leading = false
	p.leader.reset(isr.Tracker{})
	p.publish()
	p.writer.fail(errSteppedDown)
	p.leader.trims.Fail(errSteppedDown)
	p.fetches.WakeAll()
	p.publisher.emit(Event{Kind: SteppedDown, Epoch: epoch})
}

// ensureRewound reports whether the log has none of the records that a voids, and lacks
// none because of them. Otherwise the replica gives up its role until they are in quarantine.
func (p *Partition) ensureRewound(a *Assignment) bool {
	v, to := p.log.view(), a.RewindOffset
	last := v.EpochBefore(v.End())
	if last == wire.NoEpoch { // a log without records may remember only a later epoch, but its end is void too
		last = v.Epoch()
	}
	if last == wire.NoEpoch || last >= a.RewindEpoch {
		return true
	}
	incomplete := func() bool { return a.RewindRestart < to && p.log.storage.SupersededFrom(to, a.RewindEpoch) }
	if v.End() <= to && !incomplete() {
		return true
	}
	if p.role.current == rewinding && p.log.editor.Scheduled() {
		return false
	}
	p.follower.stop()
	p.leader.drain.end()
	if p.role.leading {
		p.stepDown(p.role.epoch)
	}
	p.setRole(rewinding)
	rewind := func() error { return p.dir.storage.RewindOrRestartLog(p.log.storage, to, a.RewindRestart) }
	work := func() error { // a pass may advance before this runs
		if p.configured.Load().Held != nil && (incomplete() || to < p.log.storage.View().Cleaned()) {
			return p.log.quarantineFirst(v.Start(), a.LeaderEpoch, rewind)() // the restart would drop the earlier records
		}
		return rewind()
	}
	p.follower.pauseFor(repair.Edit{
		Work: work,
		Done: func() { p.publisher.emitInEpoch(Event{Kind: LogTruncated, From: min(to, v.End()), To: v.End()}) },
	})
	return false
}
