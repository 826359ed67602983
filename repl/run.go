package repl

import (
	"context"
	"time"

	"github.com/teralog/teralog/storage"
)

// Run runs the set's timers and background work until ctx ends. Partitions work
// without it, but nothing happens on a schedule. It is called once. Close may be
// called at any time, even before.
func (s *Set) Run(ctx context.Context) error {
	s.startLoops(ctx)
	s.runTimers(ctx)
	return nil
}

// startLoops starts each directory's goroutines, unless the set is closed: Close
// waits for them, so none may start during or after it.
func (s *Set) startLoops(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.running = ctx
	for _, d := range s.dirs() {
		d.startLoops(ctx)
	}
}

func (d *directory) startLoops(ctx context.Context) {
	d.loops.Go(func() { d.checkpointer.Run(ctx) })
	d.loops.Go(func() { d.flusher.RunWriteBack(ctx) })
	d.loops.Go(func() { d.flusher.RunJournal(ctx) })
	d.loops.Go(func() { d.scrubber.Run(ctx) })
}

// runTimers fires the timers and checks the disks.
func (s *Set) runTimers(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		now := s.rt.Now()
		next := s.rt.Wheel.Advance(now.Mono)
		s.checkDisks(now)
		period := min(s.config.SlowAfter, s.config.RefuseAfter) / 2
		wait := now.Mono.Truncate(period) + period - now.Mono // together with other periodic work
		if next >= 0 {
			wait = min(wait, next-now.Mono)
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-s.rt.Wheel.Wake():
		}
	}
}

// TimersTurn waits until the goroutine that fires timers and checks the disks has
// made a round, or returns ctx's error.
func (s *Set) TimersTurn(ctx context.Context) error { return s.rt.Wheel.Round(ctx) }

// JanitorsTurn waits until each directory's checkpointer has been between two rounds,
// or returns ctx's error. It does not wait for a failed directory or a closed set.
// A healthy round lasts as long as the disk takes to flush and to unlink.
func (s *Set) JanitorsTurn(ctx context.Context) error {
	for _, d := range s.dirs() {
		if err := d.checkpointer.Probe(ctx); err != nil {
			return err
		}
	}
	return nil
}

// whileCheckingDisks calls f, which waits for flushes. Without the checks it would
// wait forever for a hung disk.
func (s *Set) whileCheckingDisks(f func()) {
	if s.rt.Manual() {
		f()
		return
	}
	ticker := time.NewTicker(s.config.SlowAfter / 2)
	defer ticker.Stop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
			s.checkDisks(s.rt.Now())
		}
	}
}

// join waits for the directory's goroutines, unless it has failed: they may hang.
func (d *directory) join() {
	ended := make(chan struct{})
	go func() {
		d.loops.Wait()
		d.flusher.Join()
		close(ended)
	}()
	select {
	case <-ended:
	case <-d.disk.Failed():
	}
}

// OrFailed calls f, which works on the files of dir, and returns its error. If the
// directory fails first, it returns that failure and leaves f running.
func (s *Set) OrFailed(dir *storage.Dir, f func() error) error {
	d := s.directory(dir)
	if s.rt.Manual() {
		return f()
	}
	var err error
	var panicked any
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { panicked = recover() }()
		err = f()
	}()
	select {
	case <-done:
	case <-d.disk.Failed():
		return d.disk.Err()
	}
	if panicked != nil {
		panic(panicked)
	}
	return err
}

// tryWriteNote records a failure on the disk, and waits at most SlowAfter for that.
func (d *directory) tryWriteNote(write func()) {
	if d.set.rt.Manual() {
		write()
		return
	}
	written := make(chan struct{})
	go func() {
		defer close(written)
		write()
	}()
	timer := time.NewTimer(d.set.config.SlowAfter)
	defer timer.Stop()
	select {
	case <-written:
	case <-timer.C:
	}
}

// start starts the loop's own goroutine on first use, since most partitions of a
// large node are idle.
func (l *eventLoop) start() {
	l.started.Do(func() { go l.run() })
}

// run iterates whenever the loop is handed to it. Once the inbox is closed, it
// keeps the loop, waits for background work and shuts the partition down.
func (l *eventLoop) run() {
	defer close(l.stopped)
	once := func() (closing bool) {
		due := l.take()
		l.iterate(due, l.rt.Now())
		l.AfterIteration()
		return due&dueClose != 0
	}
	for <-l.handed; !once(); {
		if l.release() {
			<-l.handed
		}
	}
	for !l.handler.quiesce() {
		<-l.closeWake // a flush, job or checkpoint has ended, or the directory has failed
		once()
	}
	l.handler.shutDown()
	l.AfterIteration()
}
