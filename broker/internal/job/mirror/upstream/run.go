package upstream

import (
	"context"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/internal/base/resolve"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const dialTimeout = 5 * time.Second

// NewDialer returns a Dialer for real connections, which end with ctx.
func NewDialer(ctx context.Context, d wire.Dialer) host.Dialer {
	return func(addr string, o rpc.DialOptions, done func(peernet.Conn, error)) {
		go func() {
			d := resolve.Addr(ctx, d, addr)
			limited, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			conn, err := rpc.Dial(limited, d, addr, o)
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
	*rpc.Conn
	unbind func() bool
}

func (c boundConn) Close() {
	c.unbind()
	c.Conn.Close()
}

// NewKafkaDialer returns a KafkaDialer whose connections end with ctx. Unless s is nil, it
// takes the place of ctx and d.
func NewKafkaDialer(ctx context.Context, d wire.Dialer, s task.Simulator) host.KafkaDialer {
	return func(addr string, o rpc.DialOptions, topics *kafkasource.Topics, done func(peernet.Conn, error)) {
		o.Pool = dataplane.Buffers
		dial := func() (*kafkasource.Conn, error) {
			if s != nil {
				return kafkasource.DialSimulated(s, addr, o, topics)
			}
			return kafkasource.Dial(ctx, d, addr, o, topics)
		}
		task.Go(s, func() {
			if conn, err := dial(); err != nil {
				done(nil, err)
			} else {
				done(conn, nil)
			}
		})
	}
}
