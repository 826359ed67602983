package cli

import (
	"context"
	"io"
	"time"
)

// interruptible returns in, cut off when ctx ends: a read from a terminal knows
// nothing of ctx. The goroutine that reads may then stay until the process ends.
func interruptible(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	return r
}

// awaitIO runs a blocking call, and abandons it if it is still blocked a second
// after ctx has ended.
func awaitIO[T any](ctx context.Context, call func() (T, error)) (zero T, _ error) {
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = call()
		done <- err
	}()
	var grace <-chan time.Time
	for ended := ctx.Done(); ; {
		select {
		case err := <-done:
			return value, err
		case <-ended:
			ended, grace = nil, time.After(time.Second)
		case <-grace:
			return zero, ctx.Err()
		}
	}
}

// An interruptibleWriter lets a command end although its output is a full pipe.
// It must not be used after an error.
type interruptibleWriter struct {
	ctx context.Context
	w   io.Writer
	buf []byte // an abandoned write keeps reading it
}

func (w *interruptibleWriter) Write(b []byte) (int, error) {
	w.buf = append(w.buf[:0], b...)
	return awaitIO(w.ctx, func() (int, error) { return w.w.Write(w.buf) })
}
