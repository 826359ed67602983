package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A tappedDialer calls before ahead of each write that begins with a request.
type tappedDialer struct {
	wire.Dialer
	before func(addr string, api wire.API)
}

func (d tappedDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return tappedConn{conn, func(api wire.API) { d.before(addr, api) }}, nil
}

type tappedConn struct {
	net.Conn
	before func(wire.API)
}

func (c tappedConn) Write(frame []byte) (int, error) {
	if len(frame) >= 6 {
		c.before(wire.API(frame[4]) | wire.API(frame[5])<<8)
	}
	return c.Conn.Write(frame)
}

// The letter's topics appear after the drain's last listing of topics, and before it copies the groups.
func TestDrainTakesAQueuesFirstDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 1)
		a.create("orders", 1)
		a.must(a.write("orders", "poison"))
		a.must(a.Operator().AlterGroup(a.ctx, "g", client.GroupChange{Set: settings("share.auto.offset.reset=earliest")}))
		reject := make(chan struct{})
		o := client.HandlerOptions{Group: "g", Topics: []string{"orders"}}
		go a.Handle(a.ctx, o, func(ctx context.Context, _ client.Delivery) error {
			select {
			case <-reject:
			case <-ctx.Done():
			}
			return client.Permanent(errors.New("poison"))
		})
		var rejected atomic.Bool
		tap := func(addr string, api wire.API) {
			if addr == a.addrs[0] && api == wire.APIOffsetFetch &&
				a.Broker(1).Image().Topic("orders").Config.Mirror == coord.MirrorSealed && !rejected.Swap(true) {
				close(reject)
				time.Sleep(time.Second)
			}
		}
		b := newSite(t, network, store, "b", 1, func(_ *broker.Config, env *broker.Env) { env.Dial = tappedDialer{network, tap} })
		b.must(b.CreateMirror(b.ctx, a.spec("m")))
		b.settle("m")
		value(b.PromoteMirror(b.ctx, "m", false))(b)
		for _, s := range []*site{a, b} {
			letters, _ := s.read(wire.DeadLetterTopic("g"))
			s.want("dead letters", len(letters), 1)
		}
	})
}

// retryTransactions writes to "orders" and its delay topic until stop, which returns the commits.
func (s *site) retryTransactions(producers int) (stop func() int) {
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	var commits atomic.Int64
	for i := range producers {
		p := value(s.NewTxnProducer(ctx, fmt.Sprint("retrying", i), client.TxnOptions{}))(s)
		running.Go(func() {
			defer p.Close()
			for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
				s.must(p.Begin())
				_, err1 := p.Produce(s.ctx, record("orders", "created"))
				_, err2 := p.Produce(s.ctx, delayed("time-out", "1h"))
				if errors.Join(err1, err2) == nil && p.Commit(s.ctx) == nil {
					commits.Add(1)
				} else {
					s.must(p.Abort(s.ctx))
				}
			}
		})
	}
	return func() int { cancel(); running.Wait(); return int(commits.Load()) }
}

func TestRetriedTransactionsDoNotProlongAPromotion(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create(later, 2, toOrders)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.Net.SetDelay(2 * time.Millisecond)
		stop := a.retryTransactions(3)
		time.Sleep(time.Second)
		began := time.Now()
		end := value(b.PromoteMirror(b.ctx, "dr", false))(b).Partitions[0].End
		b.want("promoted within 5 s", time.Since(began) < 5*time.Second, true)
		commits := stop()
		orders, _ := b.read("orders")
		b.want("orders and time-outs", []int{len(orders), len(value(b.ListDelays(b.ctx, "", 1000))(b).Records)}, []int{commits, commits})
		a.want("end of the source", value(a.Offset(a.ctx, "orders", 0, client.End()))(a).Offset, end)
	})
}

func TestOpenTransactionDoesNotProlongAPromotion(t *testing.T) {
	testenv.Medium(t)
	for _, r := range []client.Record{record("orders", "open"), delayed("open", "1h")} {
		f := func(timeout time.Duration, check func(a, b *site, open *client.TxnProducer, err error)) {
			twoSites(t, 1, func(a, b *site) {
				a.create(later, 2, toOrders)
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				open := value(a.NewTxnProducer(a.ctx, "slow", client.TxnOptions{Timeout: timeout}))(a)
				defer open.Close()
				a.must(open.Begin())
				value(open.Produce(a.ctx, r))(a)
				began := time.Now()
				_, err := b.PromoteMirror(b.ctx, "dr", false)
				b.want("ended within 20 s", time.Since(began) < 20*time.Second, true)
				check(a, b, open, err)
			})
		}
		f(time.Minute, func(a, b *site, open *client.TxnProducer, err error) {
			b.must(err)
			a.want("the commit fails", open.Commit(a.ctx) != nil, true)
			b.holds("orders", "")
			b.want("pending", b.pending(), 0)
		})
		f(10*time.Minute, func(a, b *site, open *client.TxnProducer, err error) { // it may be prepared, as in Flink
			b.fails(err, `transaction "slow" is still open`)
			time.Sleep(time.Second)
			a.must(a.write("orders", "unsealed"))
			a.writeDelayed(delayed("unsealed", "1h"))
			a.must(open.Commit(a.ctx))
			b.promote("dr")
		})
	}
}

func TestPromotionOutlastsALeaderChangeInTheSource(t *testing.T) {
	testenv.Medium(t)
	for n := 1; n <= 3; n++ {
		for _, after := range []time.Duration{0, 15 * time.Millisecond, 60 * time.Millisecond, 400 * time.Millisecond} {
			twoSites(t, 3, func(a, b *site) {
				a.create(later, 2, toOrders)
				a.must(a.write("orders", "one"))
				a.writeDelayed(delayed("pending", "1h"))
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				a.Net.SetDelay(time.Millisecond)
				killed := make(chan struct{})
				time.AfterFunc(after, func() { a.Kill(n); close(killed) })
				b.promote("dr")
				<-killed
				b.holds("orders", "0:one")
				b.want("pending", b.pending(), 1)
			})
		}
	}
}

func TestPromotionGivesUpOnATransactionThatItMayNotEnd(t *testing.T) {
	for op, want := range map[wire.Op]string{wire.OpDescribe: "may not abort it", 0: "orders/0 has an open transaction"} {
		securedSites(t, func(a, b *site) {
			a.addUsers("password", "dr")
			a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpAll}))
			if op != 0 {
				a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTxnID, Name: "open", Op: op}))
			}
			spec := a.spec("dr")
			spec.Access = wire.MirrorAccess{User: "dr", Password: "password"}
			b.must(b.CreateMirror(b.ctx, spec))
			b.settle("dr")
			open := a.begin("open")
			_, err := b.PromoteMirror(b.ctx, "dr", false)
			b.fails(err, want)
			time.Sleep(time.Second)
			a.must(a.write("orders", "unsealed"))
			a.must(open.Commit(a.ctx))
		})
	}
}

func TestPromotionGivesUpOnATransactionWithoutRecords(t *testing.T) {
	testenv.Medium(t)
	for _, schedules := range []bool{true, false} {
		twoSites(t, 1, func(a, b *site) {
			a.must(a.write("orders", "one"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			g := value(a.NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"orders"}, ManualCommit: true}))(a)
			defer g.Close()
			value(g.Poll(a.ctx))(a)
			open := value(a.NewTxnProducer(a.ctx, "slow", client.TxnOptions{Timeout: 3 * time.Minute}))(a)
			defer open.Close()
			a.must(open.Begin())
			if schedules {
				value(open.Schedule(a.ctx, record("orders", "x"), time.Now().Add(time.Hour)))(a)
			} else {
				a.must(open.CommitOffsets(a.ctx, g))
			}
			began := time.Now()
			_, err := b.PromoteMirror(b.ctx, "dr", false)
			b.fails(err, "teralog txn ls")
			b.want("ended within 20 s", time.Since(began) < 20*time.Second, true)
			time.Sleep(time.Second)
			a.must(a.write("orders", "unsealed"))
			a.must(open.Commit(a.ctx))
			b.promote("dr")
		})
	}
}
