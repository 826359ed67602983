package rpc

import (
	"time"

	"github.com/teralog/teralog/wire/rpc/transport"
)

// An arrival is the part of a response that has been read.
type arrival struct {
	began time.Time
	bytes int
}

// noteArrival is called by the reader before each read.
func (c *Conn) noteArrival(now time.Time) {
	switch a := &c.arriving; {
	case a.bytes == 0:
		a.began = now
	case c.in.Buffered() > a.bytes && now.Sub(a.began) >= transport.SlowTransfer:
		c.mu.Lock()
		c.progressed = now
		c.mu.Unlock()
	}
	c.arriving.bytes = c.in.Buffered()
	if begun := c.arriving.bytes > 0; begun != c.receiving.Load() {
		c.receiving.Store(begun)
	}
}

// Receiving reports whether a response has begun to arrive and is not complete.
func (c *Conn) Receiving() bool { return c.receiving.Load() }

// Transferring reports whether a slow request or response has made progress within the
// last period. A call that is overdue then waits for the link, and not for the broker.
func (c *Conn) Transferring(period time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.progressed.IsZero() && time.Since(c.progressed) < period || c.out.Progressed(period)
}
