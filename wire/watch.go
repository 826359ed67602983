package wire

import "context"

// A watch stops the holder of a Conn's reading turn when his context ends. To set
// one up is three allocations, so that of a context that came twice in a row stays
// until another one comes or the connection ends. That of a context made for one call
// does not: its end would start a goroutine for nothing.
type watch struct {
	done  <-chan struct{} // of the context that came last,
	turn  uint64          // with this turn,
	again bool            // and before it, too
	stop  func() bool     // nil: it is not watched
}

func (w *watch) end() {
	if w.stop != nil {
		w.stop()
		w.stop = nil
	}
}

// stopWith has the holder of the reading turn, who calls it, stopped if ctx ends
// before he leaves.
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

// contextEnded stops the holder of the reading turn, if done is his.
func (c *Conn) contextEnded(done <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watch.done == done && c.watch.turn == c.turn {
		c.stopLocked()
	}
}
