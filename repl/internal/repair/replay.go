package repair

import (
	"errors"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

// installRetry is the pause while a running checkpoint holds up a finished replay.
const installRetry = 10 * time.Millisecond

// A finishedReplay has read the log and waits to be installed.
type finishedReplay struct {
	*storage.Replay
	generation int64 // of the checkpoints, when it began
}

// Recovered records what opening a replica's log found out about its producer state.
func (r *Repairer) Recovered() {
	r.StateRebuilt()
	r.needReplay = r.target.Log.ReplayDue()
}

// StateRebuilt records that the producer state was just built from the log, and so
// lacks whatever is damaged now.
func (r *Repairer) StateRebuilt() { r.noteMissed(r.target.Log.View().Damage()) }

func (r *Repairer) noteMissed(damage []storage.CorruptRange) {
	if r.missed = len(damage) > 0; r.missed {
		r.missedFrom = damage[0].From
	}
}

// missedTrimmed reports whether batches that the state lacks have left the log before their
// repair. One may be a marker, whose transaction stays open until a replay.
func (r *Repairer) missedTrimmed() bool {
	return r.missed && r.lost == nil && len(r.assignment.Replicas) != 1 && r.missedFrom < r.target.Log.View().Start()
}

// Incomplete reports whether the producer and transaction state lacks batches
// that a repair may yet bring back. Such a replica cannot recognize a retry or an
// aborted record.
func (r *Repairer) Incomplete() bool {
	return r.needReplay || r.missedTrimmed() || r.missed && len(r.assignment.Replicas) != 1 && r.Pending()
}

// updateReplayMarker records on disk whether the state is incomplete. A restart
// from a snapshot of that state would not come across the damage again.
func (r *Repairer) updateReplayMarker() {
	switch incomplete := r.Incomplete(); {
	case incomplete == r.target.Log.ReplayDue():
		r.target.Log.SettleReplay()
	case !incomplete:
		r.target.Log.CancelReplay()
		r.target.Checkpoints.MarkChanged()
	case len(r.assignment.Replicas) > 1:
		err := r.target.Log.MarkReplay()
		if err != nil && (!r.markFailed || errors.Is(err, storage.ErrSync)) {
			r.failed(err)
		}
		r.markFailed = err != nil
	}
}

// startReplay rebuilds the producer state from the repaired log, on a worker.
func (r *Repairer) startReplay() {
	replay := &finishedReplay{r.target.Log.Replay(), r.target.Checkpoints.Generation()}
	r.running = true
	r.workers.Submit(func() {
		err := r.target.Guard.Run("repair", replay.Run)
		r.editor.WithLog(func(now mem.Now, offline error) {
			switch r.running = false; {
			case offline != nil || replay.generation != r.target.Checkpoints.Generation():
			case err != nil:
				r.failed(err)
				r.backOff(now)
			default:
				r.replayed = replay
			}
		})
	})
}

// installReplay installs a finished replay, if there is one. It returns false while
// a checkpoint is running, which could write a snapshot of the old state afterwards.
func (r *Repairer) installReplay(now mem.Now) bool {
	replay := r.replayed
	if replay == nil || replay.generation != r.target.Checkpoints.Generation() {
		r.replayed = nil
		return true
	}
	r.target.Checkpoints.Discard()
	if r.target.Checkpoints.InUse() {
		r.retryAt = now.Mono + installRetry
		return false
	}
	r.target.Checkpoints.Invalidate()
	r.target.Checkpoints.MarkChanged()
	err := replay.Install()
	r.replayed, r.needReplay, r.retryAt = nil, err != nil, 0
	r.noteMissed(retainedDamage(r.target.Log.View()))
	if err != nil {
		r.failed(err)
		r.backOff(now)
	}
	return true
}
