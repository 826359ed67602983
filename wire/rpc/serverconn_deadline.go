package rpc

import (
	"errors"
	"os"
	"time"
)

// This file decides how long a server connection's reader waits for its peer.

// errParked ends the reader's goroutine but not its connection.
var errParked = errors.New("connection is parked")

// parkAfter is how long a connection is idle before it is parked: its reader goes on
// waiting in a new goroutine, which has the smallest stack.
const parkAfter = time.Second

// fill reads once, within the peer's deadline. It parks the connection instead when it
// is idle, and right after Hello, so that a burst of new connections does not hold
// many grown stacks at once.
func (c *serverConn) fill(need int) error {
	if c.greeted && !c.everParked && c.in.Buffered() == 0 && c.in.Skipping() == 0 {
		return c.park(0)
	}
	if err := c.renewDeadline(need); err != nil {
		return err
	}
	err := c.in.Fill(need)
	if c.greeted && c.framed == 0 && errors.Is(err, os.ErrDeadlineExceeded) && !c.isDraining() {
		return c.park(c.server.parkAfter())
	}
	return c.classifyTimeout(err)
}

// park frees the reader's memory and sets the idle timeout, of which quiet has already
// passed. It returns errParked unless that fails.
func (c *serverConn) park(quiet time.Duration) error {
	c.in.Release()
	c.later, c.smallRounds = nil, 0
	c.framed, c.parked, c.everParked = 0, true, true
	c.deadline = time.Now().Add(c.server.IdleTimeout - quiet)
	if err := c.setDeadline(); err != nil {
		return err
	}
	return errParked
}

// classifyTimeout returns the error that a read ends the connection with, or nil if
// the reader should go on.
func (c *serverConn) classifyTimeout(err error) error {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	switch {
	case c.isDraining():
		c.starved = true
		return errDraining
	case c.promote():
		return nil // the deadline was that of the handshake
	case c.greeted && c.framed == 0 && c.inFlight.Load() > 0:
		return nil // not idle: its calls take long
	}
	return err
}

// parkAfter returns the idle time after which a connection is parked.
func (s *Server) parkAfter() time.Duration { return min(parkAfter, s.IdleTimeout/4) }

// frameProgress is how many bytes of a frame earn it a new deadline.
const frameProgress = 256 << 10

// renewDeadline sets the read deadline: for the end of a frame that has begun, or else
// for parking. The latter is set an eighth late and kept until it is too near, so that
// most reads change no timer.
func (c *serverConn) renewDeadline(need int) error {
	if !c.greeted {
		return c.setDeadline() // that of Hello
	}
	s, now := c.server, time.Now()
	arrived := c.in.Buffered() - c.in.Skipping()
	switch began := c.in.Buffered() > 0 || c.in.Skipping() > 0; {
	case began && c.framed >= max(need, 1) && !c.deadline.IsZero() && arrived-c.framedAt < frameProgress:
		return nil
	case began:
		c.framed, c.framedAt = max(need, 1), arrived
		c.deadline = now.Add(s.FrameTimeout + time.Duration(max(need, c.in.Skipping())>>16)*time.Second)
	default:
		idle, left := s.parkAfter(), c.deadline.Sub(now)
		if c.framed == 0 && left >= idle && left <= idle+idle/8 {
			return nil
		}
		c.framed = 0
		c.deadline = now.Add(idle + idle/8)
	}
	return c.setDeadline()
}

// setDeadline applies the reader's deadline, unless a drain has set an expired one.
func (c *serverConn) setDeadline() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.draining {
		return errDraining
	}
	return c.sock.SetReadDeadline(c.deadline)
}
