package flush

import (
	"context"
	"time"

	"github.com/teralog/teralog/mem"
)

// Start runs the planned flush on another goroutine, or queues it.
func (l *Log) Start() {
	if s := l.scheduler; !l.usesJournal() {
		l.startAlone()
	} else if s.join(l, s.rt.Mono()) {
		s.spawnRound()
	}
}

// StartExtension starts the round of a flush that Plan has extended, if that may begin
// before the running ones end. Any goroutine may call it.
func (l *Log) StartExtension() {
	if l.extended.Load() && l.extended.Swap(false) {
		l.scheduler.startOverlap()
	}
}

// startOverlap starts a round for the waiting logs, if one may begin. It does not block.
func (s *Scheduler) startOverlap() {
	if s.mayStartRound(s.rt.Mono()) {
		s.spawnRound()
	}
}

// startAlone is Start without the journal.
func (l *Log) startAlone() {
	if s := l.scheduler; s.acquire(l, s.rt.Mono()) {
		s.spawnSlot(l)
	}
}

// StartInline runs the planned flush on the calling goroutine, or queues it. The
// caller must call Loop.AfterIteration afterwards.
func (l *Log) StartInline(now mem.Now) {
	s := l.scheduler
	if s.rt.Manual() {
		l.Start()
	} else if l.usesJournal() {
		if s.join(l, now.Mono) {
			s.runRound(l)
		}
	} else if s.acquire(l, now.Mono) && s.finishSlot(l, l.sync()) {
		l.Start() // the next flush serves other writers
	}
}

// spawnSlot, spawnRound and spawnMerged start a goroutine. With a manual runtime, Steps offers its work instead.
func (s *Scheduler) spawnSlot(l *Log) {
	if !s.rt.Manual() {
		go s.runSlot(l)
	}
}

func (s *Scheduler) spawnRound() {
	if !s.rt.Manual() {
		go s.runRound(nil)
	}
}

func (s *Scheduler) spawnMerged(now time.Duration) {
	wait := mergeEvery
	if s.aligned(now) {
		wait = alignedWait
	}
	if s.rt.Manual() {
		s.stepped.mergeAt = now + wait
		return
	}
	s.merging.Go(func() { s.runMerged(wait) })
}

// Join waits for a syncfs that the closed logs have left behind. All logs must be closed.
func (s *Scheduler) Join() { s.merging.Wait() }

// runRound commits the waiting logs. inline is the log of StartInline, or nil.
func (s *Scheduler) runRound(inline *Log) {
	defer s.disk.FailOnPanic("journal")
	r := s.takeRound()
	s.commit(r)
	s.finishRound(r, inline)
}

// finishRound delivers the results of r while the next round is written.
func (s *Scheduler) finishRound(r *round, inline *Log) {
	now := s.rt.Now()
	if s.endRound(r, now.Mono) {
		s.spawnRound()
	}
	r.deliver(inline, now)
}

// runSlot flushes l, which has a slot, and continues while another flush is due
// and gets one. Under load, one goroutine commits group after group.
func (s *Scheduler) runSlot(l *Log) {
	for again := true; again; {
		due := s.finishSlot(l, l.sync())
		if due && l.usesJournal() {
			l.Start()
			due = false
		}
		again = due && s.acquire(l, s.rt.Mono())
		l.loop.AfterIteration()
	}
}

// finishSlot passes l's slot on, delivers r, and reports whether another flush is due.
func (s *Scheduler) finishSlot(l *Log, r result) (flushDue bool) {
	now := s.rt.Now()
	if next := s.release(l, now.Mono); next != nil {
		s.spawnSlot(next)
	}
	l.complete(r, now)
	return l.loop.TakeFlush()
}

// runMerged flushes the collected logs after wait, and then periodically until merging ends.
func (s *Scheduler) runMerged(wait time.Duration) {
	defer s.disk.FailOnPanic("flush of many logs")
	pause := time.NewTimer(wait)
	defer pause.Stop()
	for {
		select {
		case <-pause.C:
		case <-s.rt.Stopped():
		case <-s.disk.Failed():
		}
		m := s.flushMerged()
		if m == nil {
			return
		}
		next, again := s.finishMerged(m)
		if !again {
			return
		}
		pause.Reset(next)
	}
}

// RunWriteBack writes dirty bytes early until ctx, the runtime or the directory ends.
func (s *Scheduler) RunWriteBack(ctx context.Context) {
	s.serve(ctx, s.writeBack.wake, func() { s.writeBack.drain(s.disk) })
}

// RunJournal creates and retires the journal's files for as long.
func (s *Scheduler) RunJournal(ctx context.Context) { s.serve(ctx, s.maintenance, s.maintain) }

func (s *Scheduler) serve(ctx context.Context, wake <-chan struct{}, work func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.rt.Stopped():
			return
		case <-s.disk.Failed():
			return
		case <-wake:
			work()
		}
	}
}
