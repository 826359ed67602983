package mirror

import (
	"context"
	"time"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/wire"
)

const dialTimeout = 5 * time.Second

// NewDialer returns a Dialer for real connections, which end with ctx.
func NewDialer(ctx context.Context, d wire.Dialer) Dialer {
	return func(addr string, o wire.DialOptions, done func(peer.Conn, error)) {
		go func() {
			limited, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			conn, err := wire.Dial(limited, d, addr, o)
			if err != nil {
				done(nil, err)
				return
			}
			done(boundConn{conn, context.AfterFunc(ctx, conn.Close)}, nil)
		}()
	}
}

// A boundConn is closed when a context ends.
type boundConn struct {
	*wire.Conn
	unbind func() bool
}

func (c boundConn) Close() {
	c.unbind()
	c.Conn.Close()
}
