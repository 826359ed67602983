package worker

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// Whether the handler first uses its context before or after the end must make no difference.
func TestCallContextEndsLikeAStandardOne(t *testing.T) {
	errStopped := errors.New("stopped")
	f := func(end func(*callContext, context.CancelCauseFunc), wantErr, wantCause error, wantInterrupted bool) {
		t.Helper()
		for _, usedBefore := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				parent, stop := context.WithCancelCause(context.WithValue(t.Context(), errStopped, "value"))
				defer stop(nil)
				c := &callContext{parent: parent, deadline: time.Now().Add(time.Second), record: new(Record)}
				ctx := context.Context(c)
				if usedBefore {
					child, cancel := context.WithCancel(c)
					defer cancel()
					ctx = child
				}
				end(c, stop)
				<-ctx.Done()
				deadline, _ := ctx.Deadline()
				if ctx.Err() != wantErr || context.Cause(ctx) != wantCause || deadline != c.deadline || RecordOf(ctx) != c.record || ctx.Value(errStopped) != "value" {
					t.Errorf("used before: %t; got %v with the cause %v", usedBefore, ctx.Err(), context.Cause(ctx))
				}
				if got := c.cancel(nil); got != wantInterrupted {
					t.Errorf("used before: %t; interrupted: %t", usedBefore, got)
				}
			})
		}
	}
	f(func(c *callContext, _ context.CancelCauseFunc) { c.cancel(errLockLost) }, context.Canceled, errLockLost, true)
	f(func(_ *callContext, stop context.CancelCauseFunc) { stop(errStopped) }, context.Canceled, errStopped, true)
	f(func(*callContext, context.CancelCauseFunc) { time.Sleep(time.Second) }, context.DeadlineExceeded, context.DeadlineExceeded, false)
}
