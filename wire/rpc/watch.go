package rpc

import "context"

// A watch stops the holder of a Conn's reading turn when its context ends. Setting
// one up takes three allocations, so the watch of a context used twice in a row is kept
// until another context is used or the connection ends. The watch of a context used
// once is not kept: its cancellation would start a goroutine for nothing.
type watch struct {
	done  <-chan struct{} // of the latest context
	turn  uint64          // in which it was used
	again bool            // it was also the previous context
	stop  func() bool     // nil: it is not watched
}

func (w *watch) end() {
	if w.stop != nil {
		w.stop()
		w.stop = nil
	}
}

// stopWith stops the caller, which holds the reading turn, if ctx ends before it
// releases the turn.
func (c *Conn) stopWith(ctx context.Context) {
	done, w := ctx.Done(), &c.watch
	if done == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.done, w.turn, w.again = done, c.turn, done == w.done
	switch {
	case ctx.Err() != nil || c.calls == nil: // a watch that stayed may have run between two turns
		w.end()
		c.stopLocked()
	case !w.again || w.stop == nil:
		w.end()
		w.stop = context.AfterFunc(ctx, func() { c.contextEnded(done) })
	}
}

// contextEnded stops the holder of the reading turn, if done belongs to its context.
func (c *Conn) contextEnded(done <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watch.done == done && c.watch.turn == c.turn {
		c.stopLocked()
	}
}
