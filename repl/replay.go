package repl

import (
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/isr"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// installRetry is the pause while a running checkpoint holds up a finished replay.
const installRetry = 10 * time.Millisecond

var (
	errIncomplete = errors.New("the producer state is incomplete until damaged records are repaired")
	errDamaged    = errors.New("damaged records could not be repaired at once")
	errRepairing  = &wire.Error{Code: wire.CodeNotLeader, Message: "the leader is repairing its producer state", RetryAfter: 100 * time.Millisecond}
)

// A finishedReplay has read the log and waits to be installed.
type finishedReplay struct {
	*storage.Replay
	edits int64 // Partition.edits when it began
}

// stateIncomplete reports whether the producer and transaction state lacks batches
// that a repair may yet bring back. Such a replica cannot recognize a retry or an
// aborted record.
func (p *Partition) stateIncomplete() bool {
	r := &p.repair
	return r.needReplay || r.missed && len(p.role.Replicas) != 1 && p.awaitsRepair()
}

// stableOffset returns the last stable offset. Holding it at the log start keeps
// read_committed consumers, compaction and tiering away from an incomplete state.
func (p *Partition) stableOffset() wire.Offset {
	stable := p.log.Stable(p.offsets.committed)
	if p.stateIncomplete() {
		return p.offsets.start
	}
	return stable
}

// maybeResign asks for another leader if this one's state is incomplete or its
// repair has to wait, and the ISR has an undamaged follower and can spare a member.
func (p *Partition) maybeResign() {
	var why error
	switch {
	case p.stateIncomplete():
		why = errIncomplete
	case p.repair.pause > 0 && p.awaitsRepair():
		why = errDamaged
	default:
		return
	}
	intact := func(f isr.Follower) bool { return f.InSync && f.Connected && !f.Position.Damaged }
	if len(p.role.ISR) > p.role.MinISR && slices.ContainsFunc(p.tracker.Followers, intact) {
		p.reportUnfit(why)
	}
}

// updateReplayMarker records on disk whether the state is incomplete. A restart
// from a snapshot of that state would not come across the damage again.
func (p *Partition) updateReplayMarker() {
	switch incomplete := p.stateIncomplete(); {
	case incomplete == p.log.ReplayDue():
		p.log.SettleReplay()
	case !incomplete:
		p.log.CancelReplay()
		p.changed.Store(true)
	case len(p.role.Replicas) > 1:
		if err := p.log.MarkReplay(); err != nil {
			p.repairFailed(err)
		}
	}
}

func (p *Partition) startReplay() {
	r, replay := &p.repair, &finishedReplay{p.log.Replay(), p.edits.Load()}
	r.running = true
	p.dir.repairs.submit(p.set, func() {
		err := p.aside("repair", replay.Run)
		p.withLog(func(now mem.Now, down error) {
			switch r.running = false; {
			case down != nil || replay.edits != p.edits.Load():
			case err != nil:
				p.repairFailed(err)
				r.backOff(now)
			default:
				r.replayed = replay
			}
		})
	})
}

// installReplay installs a finished replay, if there is one. It returns false while
// a checkpoint is running, which could write a snapshot of the old state afterwards.
func (p *Partition) installReplay(now mem.Now) bool {
	r, replay := &p.repair, p.repair.replayed
	if replay == nil || replay.edits != p.edits.Load() {
		r.replayed = nil
		return true
	}
	if p.discardCheckpoint(); p.dir.proves(p) {
		r.retryAt = now.Mono + installRetry
		return false
	}
	p.edits.Add(1)
	p.changed.Store(true)
	err := replay.Install()
	r.replayed, r.needReplay, r.retryAt = nil, err != nil, 0
	r.missed = len(p.log.View().Damage()) > 0
	if err != nil {
		p.repairFailed(err)
		r.backOff(now)
	}
	return true
}
