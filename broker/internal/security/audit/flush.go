package audit

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
)

const (
	flushInterval = time.Second
	// maxBatchAge replaces flushInterval while batches wait, since each takes a file.
	maxBatchAge = time.Minute
	// maxBacklog leaves the rest of the metadata table to administrative changes.
	// maxBacklogBytes keeps the metadata's snapshots small, since writing them delays elections.
	maxBacklog, maxBacklogBytes = 1024, 4 << 20
	// maxWaiters bounds the callers of Flush that wait.
	maxWaiters = 64
	// readerPatience leaves time for a last attempt within the second for which a reader waits.
	readerPatience = 900 * time.Millisecond
)

// A flusher is the state of the commits. The recorder's lock guards it.
type flusher struct {
	waiters   []func(committed bool) // for the open batch
	notify    []func(committed bool) // for the spool
	scheduled bool
	nextFlush time.Duration
	inFlight  bool
	failed    bool // the last command; flush has not seen that yet
	closed    bool

	repairSince time.Duration // the first of the attempts that have missed a broker; whoever has set inFlight owns it
}

// FlushForReader is Flush that repeats a failed attempt while a reader of the trail waits. After
// a restart the first attempts often fail, on the old connections to other restarted brokers.
func (t *Trail) FlushForReader(done func()) {
	deadline := t.Now().Mono + readerPatience
	var attempt func()
	attempt = func() {
		t.Flush(func(committed bool) {
			if next := t.Now().Mono + retryInterval; !committed && next < deadline {
				t.Work.Wheel().At(next, attempt)
				return
			}
			done()
		})
	}
	attempt()
}

// Flush commits the observed events and outcomes now. It calls done afterwards, or once an attempt has failed.
func (t *Trail) Flush(done func(committed bool)) {
	t.outcomes.await(func() {
		r, f := &t.recorder, &t.recorder.flusher
		r.mu.Lock()
		empty := len(r.tallies)+len(r.spool.queue) == 0
		wait := !empty && len(f.waiters) < maxWaiters
		if wait {
			f.waiters = append(f.waiters, done)
			r.task.Wake()
		}
		r.mu.Unlock()
		if !wait {
			done(empty)
		}
	})
}

// Close leaves the events that are not committed to the next run.
func (t *Trail) Close() {
	r := &t.recorder
	r.mu.Lock()
	r.flusher.closed = true
	logs := []*eventLog{r.log, r.repeats.log}
	for _, s := range r.spool.queue {
		logs = append(logs, s.log)
	}
	logs = slices.DeleteFunc(logs, func(l *eventLog) bool { return l == nil })
	idle := !r.writing()
	r.mu.Unlock()
	t.copies.closed.Store(true)
	t.abandonSync()
	t.abandonCopies()
	closeAll := func() {
		// The last frame ends a log's notices, which may cover events in the next one.
		for _, l := range logs {
			idle = l.sync() == nil && idle
		}
		for _, l := range logs {
			if idle {
				l.add([]byte{kindStop})
				l.sync() // after a failure the next run takes it for a crash
			}
			l.close()
		}
		t.closeCopies()
	}
	if t.Manual {
		closeAll()
	} else {
		runBriefly(closeAll)
	}
}

func (t *Trail) scheduleFlush() {
	if f := &t.recorder.flusher; !f.scheduled {
		f.scheduled = true
		t.recorder.task.WakeAt(f.nextFlush)
	}
}

// A round is what one run of flush has to do.
type round struct {
	queue  []*sealed
	ready  []*sealed // the first of those, whose rounds of copies have ended
	open   *eventLog
	tick   bool // the first round of an interval
	late   bool // the commits do not keep up, so the batches leave the memory
	commit bool
	done   []func(committed bool)
	failed bool // the last command, which ends the waits in done
}

// flush keeps the waiting events on the disk, and submits the next command.
func (t *Trail) flush() {
	plan := t.planRound()
	err := t.persist(plan)
	if plan.commit {
		err = cmp.Or(t.commit(plan.queue[0]), err)
	}
	if plan.tick && plan.late {
		t.resender.task.Wake()
	}
	if plan.tick || err != nil {
		t.recorder.mu.Lock()
		t.recorder.spool.failure = err
		if err != nil {
			t.scheduleFlush()
		}
		t.recorder.mu.Unlock()
	}
	for _, done := range plan.done {
		done(!plan.failed)
	}
}

func (t *Trail) planRound() (plan round) {
	r, f, now := &t.recorder, &t.recorder.flusher, t.Now().Mono
	r.mu.Lock()
	defer r.mu.Unlock()
	if f.closed {
		return plan
	}
	plan.tick = now >= f.nextFlush
	if plan.tick {
		f.nextFlush = now + flushInterval
		f.scheduled = false
	}
	switch {
	case f.failed:
		plan.done, plan.failed = slices.Concat(f.notify, f.waiters), true
		f.notify, f.waiters = nil, nil
	case len(r.spool.queue) == 0:
		plan.done = f.notify
		f.notify, f.waiters = f.waiters, nil
		if plan.tick && len(f.notify) == 0 && r.resting(now) {
			t.scheduleFlush()
		} else if plan.tick || len(f.notify) > 0 {
			t.rotate()
		}
		if len(f.notify) > 0 {
			r.task.Wake() // the batch may have been empty
		}
	case plan.tick && r.spool.below(1) && !r.log.usable(),
		plan.tick && r.spool.below(0.5) && (now-r.begun >= maxBatchAge || r.ranges >= maxRanges/4):
		t.rotate()
	}
	plan.queue = slices.Clone(r.spool.queue)
	plan.ready = plan.queue
	if i := slices.IndexFunc(plan.queue, func(s *sealed) bool { return s.log.copyState() == copying }); i >= 0 {
		plan.ready = plan.queue[:i]
	}
	plan.open = r.log
	if plan.tick && (r.syncer.err != nil || r.log.unsynced()) { // nothing else syncs the events that notices cover
		r.syncer.task.Wake()
	}
	if len(plan.queue) > 0 {
		plan.late = f.failed || len(plan.queue) > 1 || now-plan.queue[0].since >= flushInterval
		plan.commit = !f.inFlight && !f.failed && len(plan.ready) > 0
		t.scheduleFlush()
	}
	f.failed = false
	return plan
}

// persist packs the sealed batches. That drops their notices, so the batches
// that renew those must be durable first.
func (t *Trail) persist(plan round) (err error) {
	packs := slices.ContainsFunc(plan.ready, func(s *sealed) bool { return s.batch != nil })
	for _, s := range plan.queue {
		if packs && s.batch != nil {
			err = cmp.Or(err, s.log.sync(), plan.open.sync())
		}
	}
	failed := err != nil
	for _, s := range plan.ready {
		s.pack(failed || s.log.copyState() == notCopied)
		// A position within a batch counts lines, which therefore must not change in a power loss.
		if plan.late || failed && !fitOneCommand(s.lines) {
			err = cmp.Or(err, t.store(s))
		}
	}
	return err
}

func fitOneCommand(lines []line) bool {
	size := 0
	for _, l := range lines {
		size += len(l.text)
	}
	return size <= coord.MaxValueBytes
}

// commit takes the next step in the commit of s, and removes s at the end. It returns the disk's errors.
func (t *Trail) commit(s *sealed) error {
	image, id := t.Image(), copyID{t.Node, s.id}
	at, alone := positionOf(image, id), len(image.Brokers()) <= 1
	finished := at.passed(s.id.number, s.recovered())
	if !finished && s.charge > 0 && s.lines == nil {
		file, err := readFile(t.FS, t.fileOf(s.id))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.committed(err)
			return err
		}
		if s.repaired != nil {
			file = *s.repaired
		} else if _, last := scanFile(t.seedOf(s.id), file); !alone && (last != kindStop || at.number < s.id.number) {
			t.repair(s, file)
			return nil
		}
		s.lines = t.decode(id, file, err != nil && len(file) == 0)
	}
	// Even an empty batch moves the position, by which other brokers remove their copies.
	if finished || len(s.lines) == 0 && alone {
		t.remove(s)
		t.committed(nil)
		return nil
	}
	t.beginCommit()
	t.submitLines(at, s.id.number, s.lines, t.committed)
	return nil
}

func (t *Trail) beginCommit() {
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	t.recorder.flusher.inFlight = true
}

func (t *Trail) committed(err error) {
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flusher.inFlight = false
	r.flusher.failed = err != nil
	r.task.Wake()
}
