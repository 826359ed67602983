package audit

import "time"

// maxWriteWait bounds the wait for the page cache. The callers include the goroutines that
// move leaders away from a hung disk, so none of them may touch that disk itself.
const maxWriteWait = 250 * time.Millisecond

// Writes that take longer than slowWrite, one after another, share one maxWriteWait.
const slowWrite = 5 * time.Millisecond

// A logWriter is the state of the goroutine that writes an eventLog while callers wait.
type logWriter struct {
	next    chan struct{} // closed after the next write; nil: nobody wants one
	running bool
	stalled bool          // a caller has given up on the write in progress
	slow    time.Duration // spent in writes since the last quick one
}

// await returns once the queued frames are written, unless the disk fails or hangs.
// Concurrent callers share a write.
func (l *eventLog) await() {
	w := &l.writer
	l.mu.Lock()
	if len(l.pending) == 0 {
		l.mu.Unlock()
		return
	}
	if w.next == nil {
		w.next = make(chan struct{})
	}
	if !w.running {
		w.running = true
		go l.writeWhileWanted()
	}
	written, stalled := w.next, w.stalled || w.slow >= maxWriteWait
	l.mu.Unlock()
	if !stalled && !closesInTime(written) {
		l.mu.Lock()
		w.stalled = w.running
		l.mu.Unlock()
	}
}

func (l *eventLog) writeWhileWanted() {
	for {
		l.mu.Lock()
		written := l.writer.next
		l.writer = logWriter{running: written != nil, slow: l.writer.slow}
		l.mu.Unlock()
		if written == nil {
			return
		}
		began := time.Now()
		l.write() // the next flush tries again, and reports a lasting failure
		took := time.Since(began)
		l.mu.Lock()
		l.writer.slow += took
		if took <= slowWrite {
			l.writer.slow = 0
		}
		l.mu.Unlock()
		close(written)
	}
}

// runBriefly calls f, but does not wait for a hung disk.
func runBriefly(f func()) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f()
	}()
	closesInTime(ended)
}

func closesInTime(c chan struct{}) bool {
	limit := time.NewTimer(maxWriteWait)
	defer limit.Stop()
	select {
	case <-c:
		return true
	case <-limit.C:
		return false
	}
}
