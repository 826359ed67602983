package integration

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/wire"
)

// A firewall silently drops connections, by the node that dialled and the address.
// Clients are node 0.
type firewall struct {
	rule atomic.Pointer[func(from int, addr string) bool]
	rate atomic.Int64 // bytes per second that a broker reads from each connection it dialled; 0: any
}

func (f *firewall) drop(rule func(from int, addr string) bool) { f.rule.Store(&rule) }

func (f *firewall) drops(from int, addr string) bool {
	rule := f.rule.Load()
	return rule != nil && (*rule)(from, addr)
}

// install is a testcluster.Option.
func (f *firewall) install(c *broker.Config, env *broker.Env) {
	env.Dial = filteredDialer{f, env.Dial, int(c.Node)}
}

type filteredDialer struct {
	*firewall
	next wire.Dialer
	from int
}

func (d filteredDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.drops(d.from, addr) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := d.next.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &filteredConn{Conn: conn, dialer: d, addr: addr, closed: make(chan struct{})}, nil
}

type filteredConn struct {
	net.Conn
	dialer filteredDialer
	addr   string
	lost   atomic.Bool // for good, since bytes are missing
	once   sync.Once
	closed chan struct{}
}

func (c *filteredConn) dropped() bool {
	if c.dialer.drops(c.dialer.from, c.addr) {
		c.lost.Store(true)
	}
	return c.lost.Load()
}

func (c *filteredConn) Write(p []byte) (int, error) {
	if c.dropped() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *filteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for err == nil && c.dropped() {
		_, err = c.Conn.Read(p)
		n = 0
	}
	if rate := c.dialer.rate.Load(); rate > 0 && c.dialer.from > 0 {
		select {
		case <-time.After(time.Duration(int64(n) * int64(time.Second) / rate)):
		case <-c.closed:
			return 0, net.ErrClosed
		}
	}
	return n, err
}

func (c *filteredConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
