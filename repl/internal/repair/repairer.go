package repair

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Passes over damage that no replica could supply are repeated at doubling intervals.
const (
	minPause             = time.Second
	maxPause             = 10 * time.Minute
	maxInconclusivePause = 5 * time.Second // the default lag time of a follower
)

// maxReaderWait is how long readers of damaged records wait for an absent replica outside the ISR.
const maxReaderWait = 4 * time.Minute

// An Assignment is the part of repl.Assignment that says whom to ask.
type Assignment struct {
	Self, Leader   wire.NodeID
	LeaderEpoch    wire.Epoch
	RewindEpoch    wire.Epoch // of a failback that donors must have followed; 0: none
	PartitionEpoch int32
	Replicas, ISR  []wire.NodeID
	BelowMinimum   bool // the ISR is too small to commit, so an eligible replica outside it has every committed record
}

// A Follower says, in the event loop, how far replication has come.
type Follower interface {
	// CaughtUp reports whether the log has reached the current leader's high watermark.
	CaughtUp() bool
}

// A Repairer walks over a replica's damaged ranges in passes, and repairs one
// segment at a time. The event loop owns it.
type Repairer struct {
	target   *Target
	editor   *Editor
	follower Follower
	peers    *fetch.Client
	workers  *sched.Pool
	logger   *slog.Logger

	assignment Assignment
	progress
	publishedLost atomic.Pointer[[]storage.CorruptRange] // lost, as of the last pass; for other goroutines
}

// progress is what a Repairer forgets when the log has no damage left.
type progress struct {
	running      bool                   // a job or a replay is in progress; never both
	pass         []storage.CorruptRange // the damage when the last pass began
	passEpoch    int32                  // the partition epoch then
	next         wire.Offset            // where the pass continues; 0 between passes
	inconclusive bool                   // in this pass a donor was busy, or was in sync and did not respond
	absentDonor  bool                   // in this pass a donor, in sync or not, did not say what it has
	retryAt      time.Duration          // when to continue; 0: at once
	pause        time.Duration          // after the last pass
	waitEnd      time.Duration          // when readers stop waiting for an absent donor; 0: they have not begun

	// lost is damage that no in-sync replica could supply. Followers skip it, and it
	// keeps no replica out of the ISR.
	lost      []storage.CorruptRange
	successor successorWait

	missed     bool            // the producer state was built without some damaged batches
	missedFrom wire.Offset     // where the first of them begins
	needReplay bool            // and such batches were repaired or trimmed
	replayed   *finishedReplay // to be installed, or nil
	markFailed bool            // the marker could not be written; each Plan tries again, without another warning
}

// NewRepairer returns a repairer for the editor's log.
func NewRepairer(e *Editor, f Follower, peers *fetch.Client, workers *sched.Pool, logger *slog.Logger) *Repairer {
	return &Repairer{target: e.target, editor: e, follower: f, peers: peers, workers: workers, logger: logger}
}

// Assign records the partition's current assignment.
func (r *Repairer) Assign(a Assignment) { r.assignment = a }

// Pending reports whether the ISR may have records that this replica lacks.
func (r *Repairer) Pending() bool {
	return r.needReplay || anyOutside(retainedDamage(r.target.Log.View()), r.lost)
}

// Delayed reports whether a repair is pending after a pass has already failed.
func (r *Repairer) Delayed() bool { return r.pause > 0 && r.Pending() }

// Inconclusive reports whether the last pass could not tell if the records exist.
func (r *Repairer) Inconclusive() bool { return r.inconclusive }

// Idle reports whether Plan has nothing to do until damage is found, and Incomplete is false until then.
func (r *Repairer) Idle() bool {
	v := r.target.Log.View()
	return !r.running && !r.needReplay && !r.missedTrimmed() && r.replayed == nil && r.retryAt == 0 && !r.target.Log.ReplayDue() &&
		!slices.ContainsFunc(v.Damage(), func(d storage.CorruptRange) bool { return d.To > v.Start() })
}

// Deadline returns when Plan must be called again, or 0.
func (r *Repairer) Deadline() time.Duration { return r.retryAt }

// Plan starts the next step of the repair, if there is one. With hold it only
// keeps the marker on disk current. The loop must own the log.
func (r *Repairer) Plan(hold bool, now mem.Now) {
	if r.retryAt <= now.Mono {
		r.retryAt = 0
	}
	r.needReplay = r.needReplay || r.missedTrimmed()
	r.updateReplayMarker()
	if r.running || hold || !r.installReplay(now) {
		return
	}
	if len(r.assignment.Replicas) > 1 {
		r.continuePass(now)
	} else if r.needReplay && r.retryAt == 0 {
		r.startReplay()
	}
}

// continuePass repairs the next damaged range, or ends the pass. New damage or a
// new assignment cuts the pause between passes short.
func (r *Repairer) continuePass(now mem.Now) {
	damage := retainedDamage(r.target.Log.View())
	grown := anyOutside(damage, r.pass)
	changed := grown || r.passEpoch != r.assignment.PartitionEpoch
	if r.retryAt != 0 && !changed {
		return
	}
	if r.next == 0 {
		if changed { // a donor may be ready only a moment after the change
			r.pause = 0
		}
		if grown {
			r.waitEnd = 0
		}
		r.pass, r.passEpoch = damage, r.assignment.PartitionEpoch
		r.inconclusive, r.absentDonor, r.retryAt = false, false, 0
	}
	switch i := slices.IndexFunc(damage, func(d storage.CorruptRange) bool { return d.To > r.next }); {
	case i >= 0:
		r.startJob(storage.CorruptRange{From: max(damage[i].From, r.next), To: damage[i].To}, now)
	case r.needReplay:
		r.startReplay()
	case len(damage) == 0:
		r.progress = progress{}
		r.publishedLost.Store(nil)
	default:
		if !r.inconclusive {
			r.lost = slices.DeleteFunc(damage, func(d storage.CorruptRange) bool { return !Covers(r.pass, d) })
			r.publishLost(now)
		}
		r.backOff(now)
	}
}

// publishLost lets readers fail on the lost ranges, unless a replica outside the ISR may soon supply them.
// Followers skip those ranges meanwhile and fill the ISR, so a full ISR does not rule out an intact copy.
func (r *Repairer) publishLost(now mem.Now) {
	if r.absentDonor && r.waitEnd == 0 {
		r.waitEnd = now.Mono + maxReaderWait
	}
	if !r.assignment.BelowMinimum && (!r.absentDonor || now.Mono >= r.waitEnd) {
		r.publishedLost.Store(new(r.lost))
	}
}

// backOff ends the pass and schedules the next.
func (r *Repairer) backOff(now mem.Now) {
	r.pause = task.Backoff(r.pause, minPause, maxPause)
	if r.inconclusive {
		r.pause = min(r.pause, maxInconclusivePause)
	}
	r.next, r.retryAt = 0, now.Mono+r.pause
	if r.waitEnd > now.Mono {
		r.retryAt = min(r.retryAt, r.waitEnd)
	}
}

// startJob repairs the segment at the start of damage, once it is sealed and
// below the recovery point.
func (r *Repairer) startJob(damage storage.CorruptRange, now mem.Now) {
	t := r.target
	if damage.From >= t.Log.View().ActiveBase() {
		if err := t.Log.Roll(); err != nil {
			r.failed(err)
			r.backOff(now)
			return
		}
		t.Checkpoints.MarkChanged()
	}
	if damage.From >= t.Log.CheckpointedBase() || !t.Log.EpochsCheckpointed() {
		return
	}
	r.running = true
	j := &job{
		target: t, peers: r.peers, workers: r.workers,
		assignment: r.assignment,
		view:       t.Log.View(),
		generation: t.Checkpoints.Generation(),
		damage:     damage,
		done:       r.jobEnded,
	}
	j.step(j.begin)
}

// jobEnded posts a job's outcome from its worker to the event loop.
func (r *Repairer) jobEnded(j *job, err error) {
	posted := r.editor.WithLog(func(_ mem.Now, offline error) {
		defer j.release()
		r.running = false
		if offline == nil && j.generation == r.target.Checkpoints.Generation() {
			r.apply(j, err)
		}
	})
	if !posted {
		j.release()
	}
}

// apply swaps the segment in, or moves the pass beyond what could not be repaired.
func (r *Repairer) apply(j *job, err error) {
	t := r.target
	replay := err == nil && r.missed && j.segment.HasProducers()
	if replay {
		err = t.Log.MarkReplay()
	}
	if err == nil {
		err = j.segment.Prepare(t.Log, r.assignment.LeaderEpoch)
	}
	if err == nil {
		err = t.Log.Swap(j.segment.Rewrite)
	}
	switch r.next = j.damage.To; {
	case err == nil:
		_, r.next = j.segment.Span()
		r.needReplay = r.needReplay || replay
		r.lost = nil
		t.Publisher.ReportDamage()
		for _, d := range j.restored {
			t.Publisher.ReportRepaired(d)
		}
	case err == errNoDonor && j.newerEpoch != wire.NoEpoch:
		// Once the follower has caught up, it is known to have the leader's log. The
		// start of that epoch was then lost with the batches.
		r.inconclusive = true
		if r.follower.CaughtUp() && r.assignment.LeaderEpoch == j.assignment.LeaderEpoch {
			t.Log.CorrectEpoch(j.newerEpoch, j.request.From)
			t.Checkpoints.MarkChanged()
			r.pause = 0
		}
	case err == errNoDonor:
		r.inconclusive = r.inconclusive || j.inconclusive || len(j.assignment.ISR) == 0
		r.absentDonor = r.absentDonor || j.absentDonor
		if j.request.From == j.damage.From {
			r.next = j.lacking
		} else if _, to := j.segment.Span(); to < r.next { // the damage goes on in other segments
			r.next = to
		}
	default:
		r.failed(err)
	}
}

// failed handles a local error. It fails the directory if the state of the files is unknown.
func (r *Repairer) failed(err error) {
	t := r.target
	r.inconclusive = true
	switch {
	case errors.Is(err, storage.ErrInterrupted):
		t.Loop.Abort(err)
	case errors.Is(err, storage.ErrSync), errors.Is(err, storage.ErrBroken):
		t.Disk.Fail(fmt.Errorf("repair of %v: %w", t.Name, err))
	case !errors.Is(err, storage.ErrStale):
		r.logger.Warn("repair failed and will be retried", "topic", t.Name.Topic, "part", t.Name.ID.Partition, "err", err)
	}
}
