package racknet

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// RoundTrip is the least time from a request to its response between racks.
const RoundTrip = 2 * time.Millisecond

const (
	maxInFlight = 128 // writes of one connection
	// linger is how long a closed connection may take to send what is in flight.
	linger = time.Second
)

// A Dialer belongs to a host of Rack. It holds back what it sends to other racks for a whole RoundTrip.
type Dialer struct {
	wire.Dialer
	Rack int
}

// DialContext implements wire.Dialer.
func (d Dialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil || strings.HasPrefix(addr, rackPrefix(d.Rack)) || strings.HasPrefix(addr, Hub+":") {
		return conn, err
	}
	c := &delayedConn{Conn: conn, inFlight: make(chan write, maxInFlight)}
	c.open, c.end = context.WithCancelCause(context.Background())
	go c.send()
	return c, nil
}

type delayedConn struct {
	net.Conn
	inFlight chan write
	open     context.Context // ends with Close or a failed write
	end      context.CancelCauseFunc
}

type write struct {
	due   time.Time
	bytes []byte
}

func (c *delayedConn) Write(p []byte) (int, error) {
	if c.open.Err() == nil {
		select {
		case c.inFlight <- write{time.Now().Add(RoundTrip), slices.Clone(p)}:
			return len(p), nil
		case <-c.open.Done():
		}
	}
	return 0, context.Cause(c.open)
}

func (c *delayedConn) send() {
	defer c.Conn.Close()
	for c.open.Err() == nil || len(c.inFlight) > 0 {
		select {
		case w := <-c.inFlight:
			time.Sleep(time.Until(w.due))
			if _, err := c.Conn.Write(w.bytes); err != nil {
				c.end(err)
				return
			}
		case <-c.open.Done():
		}
	}
}

func (c *delayedConn) Close() error {
	c.SetWriteDeadline(time.Now().Add(linger))
	c.end(net.ErrClosed)
	return nil
}
