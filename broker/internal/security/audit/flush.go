package audit

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	flushInterval = time.Second
	// maxBatchAge replaces flushInterval while batches wait, since each takes a file.
	maxBatchAge = time.Minute
	// maxBacklog leaves the rest of the metadata table to administrative changes.
	maxBacklog = 1024
	// maxWaiters bounds the callers of Flush that wait.
	maxWaiters = 64
)

// positionTable has, under NODE/STREAM, the numbers of the next batch and line to commit. They
// change in the same entry as the records, so no retry, restart or old copy of a disk repeats one.
const positionTable = "audit.positions"

// maxStreams is how many positions are kept for a node.
const maxStreams = 64

// A flusher is the state of the commits. The recorder's lock guards it.
type flusher struct {
	waiters   []func() // for the open batch
	notify    []func() // for the spool
	scheduled bool
	nextFlush time.Duration
	inFlight  bool
	failed    bool // the last command; flush has not seen that yet
	closed    bool
}

// Flush commits the observed events and outcomes now. It calls done afterwards, or once an attempt has failed.
func (t *Trail) Flush(done func()) {
	t.outcomes.await(func() {
		r, f := &t.recorder, &t.recorder.flusher
		r.mu.Lock()
		wait := len(r.tallies)+len(r.spool.queue) > 0 && len(f.waiters) < maxWaiters
		if wait {
			f.waiters = append(f.waiters, done)
			r.task.Wake()
		}
		r.mu.Unlock()
		if !wait {
			done()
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
	t.abandonSync()
	closeAll := func() {
		for _, l := range logs {
			if idle {
				l.add([]byte{kindStop})
			}
			l.sync() // nobody is left to act on a failure
			l.close()
		}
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
	open   *eventLog
	tick   bool // the first round of an interval
	late   bool // the commits do not keep up, so the batches leave the memory
	commit bool
	done   []func()
}

// flush keeps the waiting events on the disk, and submits the next command.
func (t *Trail) flush() {
	plan := t.planRound()
	err := t.persist(plan)
	if plan.commit {
		err = cmp.Or(t.commit(plan.queue[0]), err)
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
		done()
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
		plan.done = slices.Concat(f.notify, f.waiters)
		f.notify, f.waiters = nil, nil
	case len(r.spool.queue) == 0:
		plan.done = f.notify
		f.notify, f.waiters = f.waiters, nil
		if plan.tick || len(f.notify) > 0 {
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
	plan.open = r.log
	if plan.tick && r.syncer.err != nil {
		r.syncer.task.Wake()
	}
	if len(plan.queue) > 0 {
		plan.late = f.failed || len(plan.queue) > 1 || now-plan.queue[0].since >= flushInterval
		plan.commit = !f.inFlight && !f.failed
		t.scheduleFlush()
	}
	f.failed = false
	return plan
}

// persist packs the sealed batches. That drops their announcements, so the batches
// that continue those writes must be durable first.
func (t *Trail) persist(plan round) (err error) {
	for _, s := range plan.queue {
		if s.batch != nil {
			err = cmp.Or(err, s.log.sync(), plan.open.sync())
		}
	}
	failed := err != nil
	for _, s := range plan.queue {
		s.pack(failed)
		// A position within a batch counts lines, which therefore must not change in a power loss.
		if plan.late || failed && fitting(s.lines) < len(s.lines) {
			err = cmp.Or(err, t.store(s))
		}
	}
	return err
}

// fitting returns how many of the lines one command takes.
func fitting(lines [][]byte) int {
	size := 0
	for n, line := range lines {
		if size += len(line); size > coord.MaxValueBytes && n > 0 {
			return n
		}
	}
	return len(lines)
}

// commit submits the next lines of s, or removes s if there are none. It returns the disk's errors.
func (t *Trail) commit(s *sealed) error {
	image := t.Image()
	ops, from, finished := t.position(image, s)
	if !finished {
		if err := t.load(s, from); err != nil {
			t.committed(err)
			return err
		}
	}
	if finished || from >= len(s.lines) {
		t.remove(s)
		t.committed(nil)
		return nil
	}
	if backlog(image, maxBacklog) == maxBacklog {
		t.committed(wire.CodeBusy)
		return nil
	}
	to := from + fitting(s.lines[from:])
	number, line := s.id.number, to
	if to == len(s.lines) {
		number, line = number+1, 0
	}
	ops[0].Value = wire.Append32(wire.Append64(nil, number), int32(line))
	t.recorder.mu.Lock()
	t.recorder.flusher.inFlight = true
	t.recorder.mu.Unlock()
	cmd := coord.As{Principal: Broker, Audit: slices.Concat(s.lines[from:to]...), Command: coord.Put{Ops: ops}}
	t.Submit(cmd, func(_ coord.Result, err error) { t.committed(err) })
	return nil
}

// position returns the first line of s that is not committed. The first operation
// moves the position, and fails if the image is out of date.
func (t *Trail) position(image *coord.Image, s *sealed) (_ []coord.Op, line int, finished bool) {
	prefix := fmt.Sprint(t.Node, "/")
	move := coord.Op{Table: positionTable, Key: prefix + s.id.stream, Expect: coord.Absent}
	if item, ok := image.Get(positionTable, move.Key); ok {
		move.Expect = item.Version
		in := wire.NewReader(item.Value)
		number := in.I64()
		if number == s.id.number {
			line = int(in.I32())
		}
		return []coord.Op{move}, line, number > s.id.number
	}
	streams := slices.Collect(image.Items(positionTable, prefix))
	if len(streams) < maxStreams {
		return []coord.Op{move}, 0, false
	}
	// Only an old copy of the disk has a stream from before all that are remembered.
	forgotten := s.log == nil && s.charge > 0 && move.Key < streams[0].Key
	return []coord.Op{move, {Table: positionTable, Key: streams[0].Key, Delete: true}}, 0, forgotten
}

func (t *Trail) committed(err error) {
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flusher.inFlight = false
	r.flusher.failed = err != nil
	r.task.Wake()
}
