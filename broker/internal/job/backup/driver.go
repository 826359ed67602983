package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	minPause, maxPause = 10 * time.Millisecond, 500 * time.Millisecond // between polls
	retryPause         = 100 * time.Millisecond
	maxRetryPause      = 5 * time.Second
	reportEvery        = time.Second
	reportErrorAfter   = 5 * time.Second // a failover takes less
	stallLimit         = 10 * time.Minute
	dryRunStallLimit   = 30 * time.Second
	// briefAttempts bounds the first access to a store, whose URL may be wrong, and the clean-up.
	briefAttempts = 5
)

// A driver advances the job while its broker is the controller, one turn at a time.
// Its fields belong to its queue, on which it may wait for the store.
type driver struct {
	s     *Service
	turns *task.Group
	task  *work.Task
	co    *task.Coro // of the current turn
	job   job        // as the current turn expects it
	run

	turnBegan atomic.Pointer[time.Duration] // nil between turns; Health reads it too
}

// A run is what a driver remembers of one job. A successor starts without it.
type run struct {
	repo         repo.Repo
	firstVersion int64
	pause        time.Duration // the longest hold
	failures     int           // consecutive
	began        time.Duration
	progressAt   time.Duration
	reportedAt   time.Duration
	nextTurn     time.Duration

	mirrorCutsDeadline time.Duration // 0 unless the last attempt to read them has failed
	cleanDeadline      time.Duration // 0 until a restore waits for its erasures before it opens its topics
	sweepDeadline      time.Duration // likewise, afterwards

	plan     *plan // nil: not loaded
	done     bitmap
	moved    map[wire.NodeID]int64 // bytes
	progress progress
	verifier verifier
}

type progress struct {
	finished int // partitions
	bytes    int64
}

func newDriver(s *Service) *driver {
	queue := s.Work.NewDetachedQueue("the backup driver", 1, 1)
	d := &driver{s: s, turns: queue.NewGroup()}
	d.task = queue.NewTask(d.tick)
	return d
}

// steps runs steps until one fails or panics. It yields after each, so that the simulator can
// depose or kill the controller there, although its store never makes a step wait.
func (d *driver) steps(steps ...func() error) error {
	for _, step := range steps {
		if err := d.co.Try(step); err != nil {
			return err
		}
		d.co.Yield()
	}
	return nil
}

func (d *driver) tick() {
	if d.turnBegan.Load() != nil {
		return
	}
	st, now, leads := *d.s.state(), d.s.Node.Now(), d.s.Node.Coord().Controller() == d.s.Node.ID()
	if !leads || st.Job.Job.Job != d.job.Job.Job {
		d.run = run{firstVersion: st.version, began: now.Mono, progressAt: now.Mono, reportedAt: now.Mono, progress: progress{st.Job.Finished, st.Job.Bytes}}
	}
	d.job = st.Job
	switch {
	case now.Mono < d.nextTurn:
		d.task.WakeAt(d.nextTurn)
	case leads && d.job.active():
		d.turnBegan.Store(&now.Mono)
		d.turns.Go(d.turn, func(error) { // the next turn meets the same state, and tries again
			d.turnBegan.Store(nil)
			d.task.Wake()
		})
	case leads && st.due(now.Wall):
		r := *st.Schedule
		r.Job, st.ScheduledAt, d.nextTurn = d.s.NewID().String(), now.Wall, now.Mono+time.Second
		st.begin(r, now.Wall)
		d.s.save(&st, func(error) { d.task.Wake() })
	case d.job.active() || st.Schedule != nil:
		d.task.WakeAt(now.Mono + time.Second)
	}
}

func (d *driver) open() (err error) {
	if d.repo.Store == nil {
		d.repo, err = d.s.open(d.s.ctx, d.job.URL)
	}
	d.repo.Key = d.job.Key
	return err
}

// turn advances the job, and records the progress or what follows from an error.
func (d *driver) turn(co *task.Coro) error {
	d.co = co
	err := d.steps(d.open, d.work)
	now := d.s.Node.Now()
	if d.failures++; err == nil {
		d.failures = 0
	} else {
		d.nextTurn = now.Mono + min(retryPause*time.Duration(d.failures), maxRetryPause)
	}
	edit := d.verdict(err, now)
	if edit == nil || !d.job.active() || d.s.ctx.Err() != nil {
		return nil
	}
	d.reportedAt = now.Mono
	return d.update(edit)
}

func (d *driver) work() error {
	switch j := &d.job; {
	case j.Phase == cleaning:
		return d.clean()
	case j.Action == backupapi.Create:
		return d.create()
	case j.Phase == starting && j.Plan == 0:
		return d.choose()
	case j.Action == backupapi.Verify:
		return d.steps(d.loadPlan, d.verify)
	default:
		return d.steps(d.loadPlan, d.restore)
	}
}

// verdict returns the change of the state that is due after a turn, or nil.
func (d *driver) verdict(err error, now mem.Now) func(*state) {
	j, stalled := &d.job, now.Mono-d.progressAt
	hopeless := lasting(err) || err != nil && (stalled > stallLimit || j.DryRun && stalled > dryRunStallLimit) ||
		wire.CodeOf(err) == wire.CodeInternal && d.failures >= briefAttempts && (j.Phase == starting || j.Phase == cleaning)
	status, problem := backupapi.Running, ""
	switch {
	case hopeless && j.Action == backupapi.Restore && j.Phase != starting: // its topics exist, and are not whole
		status, problem = backupapi.Blocked, text(err)
	case hopeless && j.Phase == cleaning && j.Action != backupapi.Delete:
		return func(st *state) {
			st.Job.warn("unused objects were not removed: " + text(err))
			st.CleanFailure = text(err)
			st.end(now.Wall)
		}
	case hopeless && j.Phase == cleaning:
		return func(st *state) {
			st.Job.Failure = "not all of its objects were removed: " + text(err)
			st.end(now.Wall)
		}
	case hopeless:
		return func(st *state) { st.fail(text(err), now.Wall) }
	case stalled > reportErrorAfter:
		problem = text(err)
	}
	if unchanged := problem == j.Error && d.progress == (progress{j.Finished, j.Bytes}); status == j.State && (unchanged || now.Mono < d.reportedAt+reportEvery) {
		return nil
	}
	return func(st *state) { st.Job.State, st.Job.Error = status, problem }
}

// current returns a copy of the state, unless someone else has advanced the job.
func (d *driver) current() (*state, error) {
	st := *d.s.state()
	if !st.Job.sameStage(&d.job) {
		return nil, errStale
	}
	return &st, nil
}

// update commits an edit together with the progress.
func (d *driver) update(edit func(*state)) error {
	d.co.Yield() // see steps
	st, err := d.current()
	if err != nil {
		return err
	}
	st.Job.Finished, st.Job.Bytes = d.progress.finished, d.progress.bytes
	st.Job.PauseMillis = max(st.Job.PauseMillis, d.pause.Milliseconds())
	edit(st)
	if err := d.co.Wait(func(done func(error)) { d.s.save(st, done) }); err != nil {
		return err
	}
	if st.Job.Phase != d.job.Phase {
		d.progressAt, d.failures = d.s.Node.Now().Mono, 0
	}
	if d.job = st.Job; !d.job.active() {
		d.run = run{}
	}
	return nil
}

// enter returns the step that begins a phase.
func (d *driver) enter(p phase) func() error {
	return func() error { return d.update(func(st *state) { st.Job.Phase = p }) }
}

func (d *driver) end() error { return d.update(func(st *state) { st.end(d.s.Node.Now().Wall) }) }

// choose finds the backup that a restore, a verification or a deletion is about.
func (d *driver) choose() error {
	all, err := d.repo.List()
	e, unknown := repo.Find(all, d.job.ID)
	if err = cmp.Or(err, unknown); err == nil && d.job.Action != backupapi.Delete {
		_, err = d.repo.Summary(e)
	}
	if err != nil {
		return err
	}
	return d.update(func(st *state) {
		st.Job.Key = e.Key
		switch st.Job.ID, st.Job.Plan = e.ID, e.Manifest; st.Job.Action {
		case backupapi.Delete:
			st.Job.Phase = cleaning
		case backupapi.Verify:
			st.Job.Phase = copying
		}
		if newest := all[len(all)-1]; st.Job.Request.ID == "" && newest.ID != e.ID {
			st.Job.Warning = fmt.Sprintf("the newer backup %s is incomplete.", newest.ID)
		}
		if e.Key == 0 && d.s.Store.Keys.Current() != 0 && st.Job.Action != backupapi.Delete {
			st.Job.warn("the backup is not encrypted, so a forgery cannot be detected.")
		}
	})
}

func (d *driver) loadPlan() (err error) {
	if d.plan == nil || d.plan.number != d.job.Plan {
		d.done, d.moved = nil, map[wire.NodeID]int64{}
		d.plan, err = loadPlan(d.repo, &d.job)
	}
	return err
}

// poll keeps the leaders copying, and adds what they have finished to d.done. It fails
// with their most serious problem, unless nothing is left.
func (d *driver) poll(image *coord.Image) error {
	nodes := d.s.Node.LiveNodes(image)
	reports, problem := d.broadcast(nodes, copyOrder{d.envelope(image), d.job.Plan, d.done})
	before := d.progress
	for i, r := range reports {
		if r.Bytes > 0 {
			d.progress.bytes += max(r.Bytes-d.moved[nodes[i]], 0)
			d.moved[nodes[i]] = r.Bytes
		}
		if r.Problem != "" {
			problem = worse(problem, fmt.Errorf("broker %d: %w", nodes[i], &wire.Error{Code: r.Code, Message: r.Problem}))
		}
	}
	problem = worse(problem, d.count(image, reports))
	now := d.s.Node.Now().Mono
	if d.progress.finished > before.finished || d.progress.bytes > before.bytes {
		d.progressAt, d.failures = now, 0
	}
	if d.copied() {
		return nil
	}
	if problem == nil && now-d.progressAt > stallLimit/2 {
		problem = waiting("no records have moved for %v", stallLimit/2)
	}
	d.nextTurn = now + min(max((now-d.began)/50, minPause), maxPause)
	return problem
}

// count merges the reports, and returns why no broker can finish some partition.
func (d *driver) count(image *coord.Image, reports []report) (problem error) {
	d.progress.finished = 0
	for i, p := range d.plan.partitions {
		switch state := image.Partition(d.plan.local(p)); {
		case d.done.has(i) || slices.ContainsFunc(reports, func(r report) bool { return r.Done.has(i) }):
			d.done.add(i)
			d.progress.finished++
		case state == nil:
			problem = overtaken(p, "was deleted")
		case state.Leader == wire.NoNode && problem == nil:
			problem = waiting("%v has no leader", p)
		}
	}
	return problem
}

func (d *driver) copied() bool { return d.progress.finished == len(d.plan.partitions) }

// worse returns the error that needs more than a retry, or else the first.
func worse(a, b error) error {
	if a == nil || lasting(b) || errors.Is(b, wire.CodeTruncated) {
		return b
	}
	return a
}
