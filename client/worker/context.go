package worker

import (
	"context"
	"sync"
	"time"
)

// A callContext is the context of one call. The standard contexts and their timer cost more
// than the rest of a quick call, so they are made only once the handler uses them.
type callContext struct {
	parent   context.Context
	deadline time.Time // zero: none
	record   *Record

	mu        sync.Mutex
	made      context.Context // nil until its first use
	stop      context.CancelCauseFunc
	cancelled bool
	cause     error
}

type contextKey struct{}

// RecordOf returns the first record of a handler's context, or nil if it is not from a queue.
func RecordOf(ctx context.Context) *Record {
	r, _ := ctx.Value(contextKey{}).(*Record)
	return r
}

func (c *callContext) Deadline() (time.Time, bool) {
	if d, ok := c.parent.Deadline(); c.deadline.IsZero() || ok && d.Before(c.deadline) {
		return d, ok
	}
	return c.deadline, true
}

func (c *callContext) Done() <-chan struct{} { return c.standard().Done() }
func (c *callContext) Err() error            { return c.standard().Err() }

func (c *callContext) Value(key any) any {
	if key == (contextKey{}) {
		return c.record
	}
	return c.standard().Value(key)
}

func (c *callContext) standard() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.made == nil {
		cancellable, stop := context.WithCancelCause(c.parent)
		if c.cancelled {
			stop(c.cause)
		}
		c.made, c.stop = cancellable, stop
		if !c.deadline.IsZero() {
			timed, stopTimer := context.WithDeadline(cancellable, c.deadline)
			c.made, c.stop = timed, func(cause error) { stop(cause); stopTimer() }
		}
	}
	return c.made
}

// cancel ends the context, and reports whether something other than its deadline had done so before. cause may be nil.
func (c *callContext) cancel(cause error) (interrupted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancelled {
		return true
	}
	c.cancelled, c.cause = true, cause
	if c.made != nil {
		c.stop(cause)
	}
	return c.parent.Err() != nil
}
