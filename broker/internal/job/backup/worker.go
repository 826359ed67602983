package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// maxTransfers is how many partitions a broker copies at once. Each holds one chunk in memory.
const maxTransfers = 4

// A worker copies the partitions that its broker leads, for as long as the driver polls it.
type worker struct {
	s         *Service
	queue     *work.Queue
	transfers *task.Group // on queue
	buffers   buffers

	mu      sync.Mutex
	session *session // nil: idle
}

// A session is a broker's work on one plan.
type session struct {
	s      *Service
	job    job
	repo   repo.Repo
	cancel context.CancelFunc
	rate   int64 // this broker's share; 0: unlimited
	bytes  atomic.Int64
	// checked has, by partition, the end of the inherited chunks that were found intact.
	// An element belongs to the running transfer.
	checked  []wire.Offset
	lifetime atomic.Pointer[objstore.Lifetime] // of the backup; nil until an upload needs it

	mu         sync.Mutex
	plan       *plan // nil until loaded
	loading    bool
	loadError  error
	attempts   []attempt                 // by partition of the plan
	unfinished map[wire.PartitionID]bool // in the whole cluster, as of the last poll
	todo       []int
	running    int // transfers
	paidUntil  time.Duration
}

// An attempt is the state of one partition in a session.
type attempt struct {
	epoch         wire.Epoch // that the other fields are about
	running, done bool
	err           error
	retryAt       time.Duration
}

// A transfer copies one partition in one leader epoch.
type transfer struct {
	*session
	co    *task.Coro
	index int
	part  *repo.Partition
	id    wire.PartitionID // in this cluster
	epoch wire.Epoch
	buf   []byte
}

func (x *session) current() bool {
	j := &x.s.state().Job
	return j.Job.Job == x.job.Job.Job && j.Plan == x.job.Plan && (j.Phase == volatile || j.Phase == copying)
}

func (w *worker) dropStale() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x := w.session; x != nil && !x.current() {
		x.cancel()
		w.session = nil
	}
}

// mayNeed reports whether a partition's records may still have to be uploaded.
func (w *worker) mayNeed(id wire.PartitionID) bool {
	w.mu.Lock()
	x := w.session
	w.mu.Unlock()
	if x == nil || !x.current() {
		return true
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.plan == nil || x.unfinished[id]
}

func (w *worker) poll(o copyOrder) (report, error) {
	w.dropStale()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.session == nil {
		x := &session{s: w.s, job: w.s.state().Job}
		if !x.current() {
			return report{}, errStale
		}
		if x.job.Action == backupapi.Create && !x.job.DryRun && x.job.Key == 0 && w.s.Store.Keys.Current() != 0 {
			return report{}, errPlainBackup
		}
		var err error
		if x.repo, err = w.s.open(w.s.ctx, x.job.URL); err != nil {
			return report{}, err
		}
		x.repo.Key = x.job.Key
		x.repo.Context, x.cancel = context.WithCancel(w.s.ctx)
		x.rate, w.session = x.job.Request.Rate/int64(len(w.s.Node.LiveNodes(w.s.Node.Image()))), x
	}
	if j := &w.session.job; j.Job.Job != o.Job || j.Plan != o.Plan {
		return report{}, errStale
	}
	r, problem := w.session.poll(o.Done)
	r.Code, r.Problem = wire.CodeOf(problem), text(problem)
	if e, ok := problem.(*wire.Error); ok && e.Message != "" {
		r.Problem = e.Message
	}
	return r, nil
}

// poll queues the partitions that need work, and reports on the others.
func (x *session) poll(skip bitmap) (r report, problem error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.plan == nil {
		if !x.loading {
			x.loading = true
			load := func() { x.loaded(x.load()) }
			x.s.worker.queue.Submit(load, func() { x.loaded(nil, task.ErrPanic) })
		}
		return r, x.loadError
	}
	image, now := x.s.Node.Image(), x.s.Node.Now().Mono
	x.todo, r.Bytes = nil, x.bytes.Load()
	for i, p := range x.plan.partitions {
		if skip.has(i) {
			delete(x.unfinished, p.ID)
			continue
		}
		t, state := &x.attempts[i], image.Partition(x.plan.local(p))
		if state == nil || state.Leader != x.s.Node.ID() {
			continue
		}
		if !t.running && t.epoch != state.LeaderEpoch {
			*t = attempt{epoch: state.LeaderEpoch}
		}
		if problem = worse(problem, t.err); t.done {
			r.Done.add(i)
		} else if !t.running && now >= t.retryAt {
			x.todo = append(x.todo, i)
		}
	}
	x.startTransfers()
	return r, problem
}

func (x *session) load() (*plan, error) {
	p, err := loadPlan(x.repo, &x.job)
	if err == nil && x.job.Action == backupapi.Restore {
		p.erasures, err = x.s.loadErasures(x.repo, &x.job, p)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (x *session) loaded(p *plan, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.plan, x.loading = p, false; err != nil {
		x.loadError = fmt.Errorf("all brokers need access to %s: %w", x.job.URL, err)
		return
	}
	x.attempts, x.unfinished = make([]attempt, len(p.partitions)), map[wire.PartitionID]bool{}
	x.checked = make([]wire.Offset, len(p.partitions))
	for _, q := range p.partitions {
		x.unfinished[q.ID] = true
	}
}

// startTransfers runs under mu.
func (x *session) startTransfers() {
	for len(x.todo) > 0 && x.running < maxTransfers {
		i := x.todo[0]
		p := x.plan.partitions[i]
		t := &transfer{session: x, index: i, part: p, id: x.plan.local(p), epoch: x.attempts[i].epoch}
		x.todo, x.running, x.attempts[i].running = x.todo[1:], x.running+1, true
		x.s.worker.transfers.Go(t.run, t.end)
	}
}

// run may block on a disk or the store.
func (t *transfer) run(co *task.Coro) error {
	t.co = co
	if err := t.cancelled(); err != nil {
		return err
	}
	if t.job.Action == backupapi.Create {
		return (&upload{transfer: t}).copy()
	}
	return (&download{transfer: t}).copy()
}

// cancelled fails once the session has been dropped. A transfer asks after each wait.
func (t *transfer) cancelled() error { return t.repo.Context.Err() }

// moved counts n bytes, and waits until the rate allows more.
func (t *transfer) moved(n int) error {
	now := t.s.Node.Now().Mono
	t.bytes.Add(int64(n))
	t.mu.Lock()
	t.paidUntil = max(t.paidUntil, now-time.Second) + transferTime(n, t.rate)
	t.attempts[t.index].err = nil
	wait := t.paidUntil - now
	t.mu.Unlock()
	t.co.Sleep(wait)
	return t.cancelled()
}

func (t *transfer) end(err error) {
	pause := retryPause
	if lasting(err) {
		pause = maxRetryPause
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attempts[t.index] = attempt{epoch: t.epoch, done: err == nil, err: err, retryAt: t.s.Node.Now().Mono + pause}
	if err == nil { // else a request may still be reading it
		t.s.worker.buffers.put(t.buf)
	}
	t.running--
	t.startTransfers()
}

// leader returns the replica and its view, with tiered storage, while the epoch lasts.
func (t *transfer) leader() (*repl.Partition, *repl.View, error) {
	if p, err := t.s.Node.Leader(t.id); err == nil {
		if v := t.s.Data.View(p); v.Err == nil && v.Ready() && v.Epoch == t.epoch {
			return p, v, nil
		}
	}
	return nil, nil, waiting("the leader of %v is not ready", t.part)
}

// readLog appends verified batches from the one that holds an offset. An error with a
// method Notify asks for another call once tiered storage has them.
func (t *transfer) readLog(dst []byte, v *repl.View, from wire.Offset, maxBytes int) ([]byte, error) {
	local, err := v.Log.Find(from, v.Committed, maxBytes)
	found := &local.FileRange
	if remote := t.s.Data.Remote; errors.Is(err, wire.CodeOutOfRange) && remote.Holds(t.id.Topic) {
		found = new(wire.FileRange)
		*found, _, _, _, err = remote.Read(t.id, from, v.Committed, maxBytes)
	}
	if err != nil || found.Len == 0 {
		return dst, cmp.Or(err, error(wire.CodeOffsetNotAvailable))
	}
	defer func() { found.Done() }() // Check may replace it
	grown := slices.Grow(dst, int(found.Len))[:len(dst)+int(found.Len)]
	if _, err := found.R.ReadAt(grown[len(dst):], found.Off); err != nil {
		return dst, err
	}
	for b, err := range wire.Batches(grown[len(dst):]) {
		if err == nil {
			err = b.Verify()
		}
		if err != nil && local.Len > 0 {
			err = cmp.Or(local.Check(), err) // records the damage, so that it gets repaired
		}
		if err != nil {
			return dst, err
		}
	}
	return grown, nil
}
