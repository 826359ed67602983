package rpc

import (
	"net"

	"github.com/teralog/teralog/wire/rpc/transport"
)

// This file is the sending side of a server connection, and the count of calls in
// flight that bounds its send queue.

// flush ends the reader's round, after runDeferred: it sends the queued responses if the
// reader is the writer, and then finishes the deferred work.
func (c *serverConn) flush() {
	if c.isWriter {
		c.isWriter = false
		c.out.Flush()
	}
	for _, w := range c.later {
		w.Leave()
	}
	clear(c.later)
	c.later, c.entered = c.later[:0], 0
}

// awaitCapacity waits while too many calls are in flight.
func (c *serverConn) awaitCapacity() error {
	if int(c.inFlight.Load()) < c.server.MaxInFlight {
		return nil
	}
	c.runDeferred()
	c.flush()
	ok := c.awaitInFlight(c.server.MaxInFlight - 1)
	c.isWriter, c.peerGone = c.out.TryAcquire(), transport.PeerClosed(c.sock.Conn)
	if !ok {
		return net.ErrClosed
	}
	return nil
}

// awaitInFlight waits until at most n calls are in flight; false: the
// connection was cut first.
func (c *serverConn) awaitInFlight(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting.Store(true)
	defer c.waiting.Store(false)
	for int(c.inFlight.Load()) > n && !c.closed {
		c.fell.Wait()
	}
	return !c.closed
}

// ended counts n calls out.
//
// The counter is read by a waiting reader after it has set waiting, and waiting
// is read here after the counter fell: one of the two sees the other.
func (c *serverConn) ended(n int) {
	c.inFlight.Add(-int32(n))
	if c.waiting.Load() {
		c.mu.Lock()
		c.fell.Broadcast()
		c.mu.Unlock()
	}
}
