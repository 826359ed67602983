package objstore

import (
	"context"
	"net"
	"time"

	"github.com/teralog/teralog/internal/base/resolve"
)

// stallTimeout is how long a request may move no byte. Its duration has no limit.
const stallTimeout = time.Minute

// A progressConn fails once neither direction has made progress for stallTimeout. Each call
// extends both deadlines, because net/http waits for the response while it sends a body.
type progressConn struct{ net.Conn }

func dialWithProgress(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := resolve.Addr(ctx, &net.Dialer{Timeout: 5 * time.Second}, addr).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return progressConn{c}, nil
}

func (c progressConn) Read(p []byte) (int, error) {
	c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Read(p)
}

func (c progressConn) Write(p []byte) (int, error) {
	c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Write(p)
}
