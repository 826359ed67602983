package cli

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"
)

// How long a command is in trouble before it says so, and then says so again.
const (
	firstWarning  = 2 * time.Second
	repeatWarning = 15 * time.Second
)

// supervise runs do. Meanwhile it reports to notes why the client is waiting,
// and when it has recovered.
func supervise(notes io.Writer, lastError func() error, do func() error) error {
	next := firstWarning
	defer watchTrouble(withoutTxnWaits(lastError), func(cause error, lasted time.Duration) {
		switch {
		case cause == nil && next > firstWarning:
			next = firstWarning
			fmt.Fprintln(notes, "recovered")
		case lasted >= next:
			next += repeatWarning
			fmt.Fprintf(notes, "retrying for %v: %v\n", lasted, cause)
		}
	})()
	return do()
}

// giveUpAfter runs do, and cancels it with the cause once the client has been in
// trouble for the whole timeout.
func giveUpAfter(ctx context.Context, timeout time.Duration, lastError func() error, do func(context.Context) error) error {
	inner, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer watchTrouble(withoutTxnWaits(lastError), func(cause error, lasted time.Duration) {
		if cause != nil && lasted >= timeout {
			cancel(&exitError{Code: exitUnreachable, Err: fmt.Errorf("gave up after %v (--request-timeout): %w", timeout, cause)})
		}
	})()
	err := do(inner)
	if err != nil && inner.Err() != nil && ctx.Err() == nil {
		return context.Cause(inner)
	}
	return err
}

// watchTrouble calls f twice a second with the current cause, nil if there is
// none, and the time since there last was none.
func watchTrouble(lastError func() error, f func(cause error, lasted time.Duration)) (stop func()) {
	const interval = 500 * time.Millisecond
	stopped := make(chan struct{})
	go func() {
		var lasted time.Duration
		for ticks := time.Tick(interval); ; {
			select {
			case <-ticks:
			case stopped <- struct{}{}:
				return
			}
			cause := lastError()
			if lasted += interval; cause == nil {
				lasted = 0
			}
			f(cause, lasted)
		}
	}()
	return func() { <-stopped }
}

// A lockedWriter lets several goroutines write notes.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}
