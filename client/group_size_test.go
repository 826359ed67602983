package client_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A meteredDialer counts the bytes that its client receives.
type meteredDialer struct {
	wire.Dialer
	received *atomic.Int64
}

type meteredConn struct {
	net.Conn
	received *atomic.Int64
}

func (d meteredDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return meteredConn{conn, d.received}, nil
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(int64(n))
	return n, err
}

func TestJoiningMemberDownloadsOnlyLeaders(t *testing.T) {
	const partitions, leaderBytes = 500, 14
	withGroupRig(t, 1, partitions, func(r *groupRig) {
		r.produce(1, 1)
		first, err := r.c.NewGroupConsumer(groupOptions())
		r.ok(err)
		_, err = first.Poll(r.ctx) // commits the start of each partition
		r.ok(err)
		r.ok(first.Close())

		var received, beforeJoin atomic.Int64
		ctx, cancel := context.WithCancel(r.ctx)
		defer cancel()
		c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: meteredDialer{r.Net, &received}, Metrics: func(s client.Sample) {
			if s.Activity == client.ActivityAssign && beforeJoin.CompareAndSwap(0, received.Load()) {
				cancel()
			}
		}})
		r.ok(err)
		defer c.Close()
		g, err := c.NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"t"}, Range: client.Range{From: client.End()}})
		r.ok(err)
		g.Poll(ctx)
		if got := beforeJoin.Load(); got == 0 || got > partitions*leaderBytes+3000 {
			r.t.Errorf("%d bytes before joining a group with %d offsets", got, partitions)
		}
	})
}

func TestOverdueCallsShareTheirChecks(t *testing.T) {
	withGroupRig(t, 3, 1, func(r *groupRig) {
		var received atomic.Int64
		c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: meteredDialer{r.Net, &received}})
		r.ok(err)
		defer c.Close()
		r.ok(c.SetGroupOffsets(r.ctx, "g", client.GroupOffset{Topic: "t"}))
		d, err := c.DescribeGroup(r.ctx, "g")
		r.ok(err)
		r.Net.Stall(r.Addrs()[d.Coordinator-1], true)
		defer r.Net.Stall(r.Addrs()[d.Coordinator-1], false)
		bytesFor := func(calls int) int64 {
			ctx, cancel := context.WithTimeout(r.ctx, 3*time.Second)
			defer cancel()
			received.Store(0)
			var all sync.WaitGroup
			for range calls {
				all.Go(func() { c.DescribeGroup(ctx, "g") })
			}
			all.Wait()
			return received.Load()
		}
		if few, many := bytesFor(5), bytesFor(50); few == 0 || many > 2*few {
			r.t.Errorf("5 waiting calls have received %d bytes, and 50 have received %d", few, many)
		}
	})
}
