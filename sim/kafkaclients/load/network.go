package main

import (
	"context"
	"net"
	"sync"
	"time"
)

// dialTimeout is short because franz-go looks for another coordinator only after a
// failed dial, not after a request that timed out.
const dialTimeout = time.Second

// A network drops the bytes to and from blocked addresses, as a firewall does.
type network struct{ blocked sync.Map }

func (n *network) dial(ctx context.Context, protocol, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if _, blocked := n.blocked.Load(addr); blocked {
		<-ctx.Done()
	}
	c, err := new(net.Dialer).DialContext(ctx, protocol, addr)
	if err != nil {
		return nil, err
	}
	return &conn{c, n, addr}, nil
}

type conn struct {
	net.Conn
	network *network
	addr    string
}

func (c *conn) blocked() bool {
	_, blocked := c.network.blocked.Load(c.addr)
	return blocked
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.blocked() {
			return n, err
		}
	}
}

func (c *conn) Write(p []byte) (int, error) {
	if c.blocked() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}
