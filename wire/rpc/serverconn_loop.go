package rpc

import (
	"errors"
	"os"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// This file lends a server connection's reader role to a shared read loop. That pays
// for a steady producer of small requests, on a server with many connections.

const (
	minLoopConns = 64      // open connections
	maxLoopFrame = 4 << 10 // bytes
	loopAfter    = 16      // reads in a row that brought only small produce requests
)

// suitsLoop reports whether a loop may handle a request of n bytes.
func suitsLoop(h requestHeader, n int) bool { return h.api == wire.APIProduce && n <= maxLoopFrame }

// wantsLoop is called after each round.
func (c *serverConn) wantsLoop() bool {
	if c.smallRounds++; c.in.Buffered() > 0 || c.in.Skipping() > 0 {
		c.smallRounds = 0
	}
	return c.smallRounds > loopAfter && c.greeted && c.sock.Pollable() && c.server.count.open.Load() >= minLoopConns
}

// serveInLoop returns once the loop has given the role back and its round is finished.
func (c *serverConn) serveInLoop() error {
	c.in.Release()
	c.smallRounds, c.deadline = 0, time.Time{}
	if err := c.setDeadline(); err != nil {
		return err
	}
	c.server.loops.Serve(c.sock, c)
	c.runDeferred()
	c.flush()
	c.starved = c.loopErr == nil && c.in.Buffered() == 0 && c.isDraining()
	if errors.Is(c.loopErr, os.ErrDeadlineExceeded) { // only a drain sets one meanwhile
		return errDraining
	}
	return c.loopErr
}

// Step implements transport.Reader.
func (c *serverConn) Step(phase transport.Phase) (stay bool) {
	switch phase {
	case transport.Receive:
		return c.receiveSmall()
	case transport.Work:
		c.enterDeferred(false)
	case transport.Send:
		c.flush()
	}
	return true
}

// receiveSmall reads once and handles the requests. It returns false if that leaves
// anything that may take long or has to wait.
func (c *serverConn) receiveSmall() bool {
	c.loopErr = c.in.FillNow()
	c.isWriter = c.out.TryAcquire()
	c.stamp()
	for c.loopErr == nil && c.pause == 0 {
		buffered := c.in.Buffered()
		if buffered == 0 {
			c.in.Release()
			return true
		}
		n, known, _ := c.in.FrameLen(requestLen-sizeLen, c.maxFrame())
		if !known || n > buffered || !suitsLoop(parseRequestHeader(c.in.Peek(requestLen)), n) || int(c.inFlight.Load()) >= c.server.MaxInFlight {
			return false
		}
		_, _, c.loopErr = c.step()
	}
	return false
}
