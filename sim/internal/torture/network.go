package torture

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/wire"
)

// A faultDialer holds back the bytes of connections to blocked addresses, as a
// network that drops packets does. Connections in the other direction still work.
type faultDialer struct {
	wire.Dialer
	blocked atomic.Pointer[[]string]
}

// block replaces the blocked addresses.
func (d *faultDialer) block(addrs []string) { d.blocked.Store(&addrs) }

func (d *faultDialer) blocks(addr string) bool {
	blocked := d.blocked.Load()
	return blocked != nil && slices.Contains(*blocked, addr)
}

func (d *faultDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	for d.blocks(addr) && ctx.Err() == nil {
		time.Sleep(pollInterval)
	}
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &faultConn{Conn: conn, dialer: d, addr: addr}, nil
}

// sendBuffer is how many bytes a blocked connection accepts, as a socket would.
const sendBuffer = 256 << 10

type faultConn struct {
	net.Conn
	dialer *faultDialer
	addr   string
	closed atomic.Bool

	readDeadline atomic.Pointer[time.Time]
	unread       []byte // arrived while blocked; belongs to the reader

	mu   sync.Mutex
	held []byte // written while blocked
}

func (c *faultConn) blocked() bool { return !c.closed.Load() && c.dialer.blocks(c.addr) }

func (c *faultConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *faultConn) SetReadDeadline(t time.Time) error {
	c.readDeadline.Store(&t)
	return c.Conn.SetReadDeadline(t)
}

// Read keeps its deadline also while blocked, since that is how clients abandon a request.
func (c *faultConn) Read(p []byte) (n int, err error) {
	if len(c.unread) == 0 {
		if n, err = c.Conn.Read(p); !c.blocked() {
			return n, err
		}
		c.unread = slices.Clone(p[:n])
	}
	for ; c.blocked(); time.Sleep(pollInterval) {
		if t := c.readDeadline.Load(); t != nil && !t.IsZero() && time.Now().After(*t) {
			return 0, os.ErrDeadlineExceeded
		}
	}
	if c.closed.Load() {
		return 0, net.ErrClosed
	}
	n = copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, err
}

func (c *faultConn) Write(p []byte) (int, error) {
	if c.hold(p) {
		return len(p), nil
	}
	c.release()
	return c.Conn.Write(p)
}

// hold buffers p if the connection is blocked and has room.
func (c *faultConn) hold(p []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.blocked() || len(c.held)+len(p) > sendBuffer {
		return false
	}
	if len(c.held) == 0 {
		go c.release()
	}
	c.held = append(c.held, p...)
	return true
}

// release sends the buffered bytes once the connection is no longer blocked.
func (c *faultConn) release() {
	for c.blocked() {
		time.Sleep(pollInterval)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.held) > 0 {
		if _, err := c.Conn.Write(c.held); err != nil {
			c.Close()
		}
		c.held = nil
	}
}

func (c *faultConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}
