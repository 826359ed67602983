package client_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A severedDialer connects a client to the network, except while it is down.
type severedDialer struct {
	*rpc.MemNet
	down atomic.Bool
}

func (d *severedDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.down.Load() {
		return nil, errors.New("no route")
	}
	return d.MemNet.DialContext(ctx, network, addr)
}

// loseResponse calls write twice, with 0 and 1, and returns its second error. The
// broker carries out that request, but the response is lost, and the client can
// retry only after meanwhile has returned.
func (r txnRig) loseResponse(write func(*client.Producer, wire.Offset) error, meanwhile func()) error {
	const hop = 10 * time.Millisecond
	dialer := &severedDialer{MemNet: r.Net}
	c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: dialer, RequestTimeout: 2 * time.Minute})
	r.is(err)
	defer c.Close()
	p, err := c.NewProducer(client.ProducerOptions{})
	r.is(err)
	r.is(write(p, 0))

	r.Net.SetDelay(hop)
	outcome := make(chan error)
	go func() { outcome <- write(p, 1) }()
	time.Sleep(hop + hop/2)
	dialer.down.Store(true)
	r.Net.Cut(testcluster.Addr(1))
	r.Net.SetDelay(0)
	meanwhile()
	dialer.down.Store(false)
	return <-outcome
}

func TestConflictAfterALostResponseIsIndefinite(t *testing.T) {
	f := func(outage time.Duration, want ...error) {
		withTxnRig(t, 1, func(r txnRig) {
			r.is(errorOf(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t", Partitions: 1, Settings: []wire.Setting{{Key: "producer.retention", Value: "1m"}}})))
			write := func(p *client.Producer, at wire.Offset) error {
				return errorOf(p.ProduceAt(r.ctx, at, client.Record{Topic: "t", Pinned: true}))
			}
			err := r.loseResponse(write, func() { time.Sleep(outage) })
			if r.is(err, want...); errors.Is(err, wire.CodeConflict) {
				r.Errorf("a stored record is reported as a conflict: %v", err)
			}

			// The record is stored, and a conflict at the first attempt is definite.
			err = write(r.p, 1)
			if c, ok := errors.AsType[*client.ConflictError](err); !ok || c.End != 2 || wire.CodeOf(err) != wire.CodeConflict || errors.Is(err, client.ErrIndefinite) {
				r.Errorf("another append at that offset: %v", err)
			}
		})
	}

	f(time.Second)                          // the broker recognizes the retry
	f(70*time.Second, client.ErrIndefinite) // it has forgotten the producer
}

func TestRefusalAfterALostResponseIsIndefinite(t *testing.T) {
	f := func(name string, write func(context.Context, *client.Producer, wire.Offset, client.Record) error) {
		t.Run(name, func(t *testing.T) {
			withTxnRig(t, 1, func(r txnRig) {
				id, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t", Partitions: 1})
				r.is(err)
				err = r.loseResponse(func(p *client.Producer, at wire.Offset) error {
					return write(r.ctx, p, at, client.Record{Topic: "t", Pinned: true})
				}, func() { r.is(r.c.DeleteTopic(r.ctx, id)) })
				if r.is(err, client.ErrIndefinite); !wire.CodeOf(err).Definite() {
					r.Errorf("the retry was not refused: %v", err)
				}
			})
		})
	}

	f("Produce", func(ctx context.Context, p *client.Producer, _ wire.Offset, r client.Record) error {
		return errorOf(p.Produce(ctx, r))
	})
	f("ProduceAt", func(ctx context.Context, p *client.Producer, at wire.Offset, r client.Record) error {
		return errorOf(p.ProduceAt(ctx, at, r))
	})
	f("Schedule", func(ctx context.Context, p *client.Producer, _ wire.Offset, r client.Record) error {
		return errorOf(p.Schedule(ctx, r, time.Now()))
	})
}
