package peernet

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/resolve"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// dialTimeout covers TCP, TLS and Hello.
const dialTimeout = 2 * time.Second

// NewDialer returns a Dialer for real connections, valid until ctx is done.
// tlsFor returns the configuration for a node, or nil for plaintext.
func NewDialer(ctx context.Context, d wire.Dialer, self wire.NodeID, tlsFor func(wire.NodeID) *tls.Config) Dialer {
	return func(to wire.NodeID, addr string, done func(Conn, error)) {
		go func() {
			d := resolve.Addr(ctx, d, addr)
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			conn, err := rpc.Dial(ctx, d, addr, rpc.DialOptions{
				Client: fmt.Sprintf("node %d", self), Software: build.Software(),
				MaxInFlight: MaxInFlight, TLS: tlsFor(to),
			})
			if err != nil {
				done(nil, err)
				return
			}
			done(conn, nil)
		}()
	}
}

// NewProber returns a Prober for real ports. It sends nothing, like the health check
// of a load balancer, so it needs neither credentials nor the port's protocol.
func NewProber(ctx context.Context, d wire.Dialer) Prober {
	return func(addr string, done func(error)) {
		go func() {
			lookup, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			d := resolve.Addr(lookup, d, addr) // or a slow look-up would make an open port time out
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			conn, err := d.DialContext(ctx, "tcp", addr)
			if err == nil {
				conn.Close()
			}
			done(err)
		}()
	}
}
