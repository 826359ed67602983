package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// errDial is how an everyOther fails.
var errDial = errors.New("refused by test")

// An everyOther is a network in which every other dial fails.
type everyOther struct {
	wire.Dialer
	n atomic.Int64
}

func (d *everyOther) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.n.Add(1)%2 == 0 {
		return nil, errDial
	}
	return d.Dialer.DialContext(ctx, network, addr)
}

// TestConns has many callers ask for connections to one address while those
// they got are closed and dials fail: each gets a connection or the reason why
// there is none. Under -race it shows that a slot is read only under its mutex:
//
//	a  sees that the connection lives and gives up the mutex
//	b  finds it closed, dials and writes the slot anew
//	a  reads the slot
func TestConns(t *testing.T) {
	bubble(t, nil, func(t *testing.T, b *fake) {
		d := &everyOther{Dialer: b.net}
		c := b.client(t, func(o *Options) { o.Dialer, o.BackoffMin, o.BackoffMax = d, 1, 1 })
		s := newConns(c)
		defer s.close()
		var got, failed atomic.Int64
		var all sync.WaitGroup
		for range 16 {
			all.Go(func() {
				for i := range 200 {
					switch conn, err := s.get(t.Context(), fakeAddr); {
					case conn != nil && err == nil:
						got.Add(1)
						if i%3 == 0 {
							conn.Close()
						}
					case conn == nil && errors.Is(err, wire.ErrNotSent) && errors.Is(err, errDial):
						failed.Add(1)
						time.Sleep(time.Nanosecond) // the address is left alone so long
					default:
						t.Errorf("connection %p, error %v", conn, err)
					}
				}
			})
		}
		all.Wait()
		if got.Load() == 0 || failed.Load() == 0 {
			t.Fatalf("%d got a connection, %d failed", got.Load(), failed.Load())
		}
	})
}

func TestOldAddressesAreForgotten(t *testing.T) {
	bubble(t, nil, func(t *testing.T, b *fake) {
		s := newConns(b.client(t, func(*Options) {}))
		defer s.close()
		s.get(t.Context(), "replaced:1")
		time.Sleep(2 * evictInterval)
		for _, addr := range []string{fakeAddr, "down:1", "new:1"} {
			s.get(t.Context(), addr)
		}
		if len(s.slots) != 3 || s.slots["replaced:1"] != nil {
			t.Errorf("got the slots %v, want all but the oldest", s.slots)
		}
	})
}

// An old broker would ignore fields such as a produce's condition, so it gets no request at all.
func TestOldBrokerIsRefused(t *testing.T) {
	bubble(t, map[string]int{"t": 1}, func(t *testing.T, f *fake) {
		old := &rpc.Server{Handler: f, Hello: func() wire.HelloResponse { return wire.HelloResponse{Node: 1, Software: "teralog 0.6.0"} }}
		ln, err := f.net.Listen("old:1")
		noError(t, err)
		go old.Serve(ln)
		t.Cleanup(func() { old.Shutdown(context.Background()) })
		c := f.client(t, func(o *Options) { *o = Options{Servers: []string{"old:1"}, Dialer: f.net} })

		began := time.Now()
		_, createErr := c.CreateTopic(t.Context(), TopicSpec{Name: "u"})
		_, describeErr := c.Operator().DescribeCluster(t.Context())
		_, metadataErr := c.Partitions(t.Context(), "t")
		for _, err := range []error{createErr, describeErr, metadataErr} {
			if !errors.Is(err, wire.CodeUnsupportedVersion) || errors.Is(err, ErrUnanswered) || !strings.Contains(err.Error(), "upgrade the cluster") {
				t.Errorf("got %v, want a refusal that names the way forward", err)
			}
		}
		if took := time.Since(began); took > time.Second || len(f.requests) > 0 {
			t.Errorf("the refusals took %v, and the broker got %v", took, f.requests)
		}
	})
}
