package flush

import (
	"context"
	"time"

	"github.com/teralog/teralog/mem"
)

// Start runs the planned flush on another goroutine, or queues it.
func (l *Log) Start() {
	if s := l.scheduler; s.rt.Manual() || !l.usesJournal() {
		l.startAlone()
	} else if s.join(l, s.rt.Mono()) {
		go s.runRound(nil)
	}
}

// startAlone is Start without the journal.
func (l *Log) startAlone() {
	if s := l.scheduler; s.acquire(l, s.rt.Mono()) {
		go s.runSlot(l)
	}
}

// StartInline runs the planned flush on the calling goroutine, or queues it. The
// caller must call Loop.AfterIteration afterwards.
func (l *Log) StartInline(now mem.Now) {
	s := l.scheduler
	if !s.rt.Manual() && l.usesJournal() {
		if s.join(l, now.Mono) {
			s.runRound(l)
		}
	} else if s.acquire(l, now.Mono) && s.flush(l) {
		l.Start() // the next flush serves other writers
	}
}

// runRound commits the waiting logs. The next round is written while it delivers the
// results. inline is the log of StartInline, or nil.
func (s *Scheduler) runRound(inline *Log) {
	defer s.disk.FailOnPanic("journal")
	r := s.takeRound()
	s.commit(r)
	if s.endRound(r, s.rt.Mono()) {
		go s.runRound(nil)
	}
	r.deliver(inline)
}

// runSlot flushes l, which has a slot, and continues while another flush is due
// and gets one. Under load, one goroutine commits group after group.
func (s *Scheduler) runSlot(l *Log) {
	for again := true; again; {
		due := s.flush(l)
		if due && l.usesJournal() {
			l.Start()
			due = false
		}
		again = due && s.acquire(l, s.rt.Mono())
		l.loop.AfterIteration()
	}
}

// flush flushes l once, passes its slot on, and reports whether another flush is due.
func (s *Scheduler) flush(l *Log) (flushDue bool) {
	r := l.sync()
	if next := s.release(l, s.rt.Mono()); next != nil {
		go s.runSlot(next)
	}
	return l.complete(r)
}

// runMerged calls flushMerged periodically until merging ends.
func (s *Scheduler) runMerged() {
	defer s.disk.FailOnPanic("flush of many logs")
	wait := mergeEvery
	if s.aligned(s.rt.Mono()) {
		wait = alignedWait
	}
	pause := time.NewTimer(wait)
	defer pause.Stop()
	for {
		select {
		case <-pause.C:
		case <-s.rt.Stopped():
		case <-s.disk.Failed():
		}
		took, again := s.flushMerged()
		if !again {
			return
		}
		pause.Reset(mergeEvery - took)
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
