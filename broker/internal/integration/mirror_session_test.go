package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// firstMirrorFetch starts a session at the beginning of a topic's partition 0.
func firstMirrorFetch(topic wire.TopicID) *wire.MirrorFetchRequest {
	at := wire.FetchPartition{Topic: topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
	return &wire.MirrorFetchRequest{Registers: true, Sequence: 1, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at}}
}

// startMirrorSession returns a function that sends the session's next request, and reports whether it has lasted.
func startMirrorSession(t testing.TB, conn *rpc.Conn, topic wire.TopicID) (lasts func() bool) {
	req := firstMirrorFetch(topic)
	lasts = func() bool {
		var resp wire.MirrorFetchResponse
		if err := conn.Do(t.Context(), req, &resp); err != nil {
			t.Fatal(err)
		}
		req.Session, req.Sequence, req.Partitions = resp.Session, req.Sequence+1, nil
		return resp.Session != 0
	}
	if !lasts() {
		t.Fatal("there is no session")
	}
	return lasts
}

// A renewed token changes a connection's roles without any change of the metadata.
func TestMirrorSessionsEndWithARole(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		claims := inAnHour()
		conn := r.conn(r.idp.Token("ann", claims, nil))
		ask := func(body, result any) ([][]byte, error) {
			var resp wire.MirrorCutResponse
			r.want(nil, conn.Do(ctx, cut.NewRequest(cut.Actions, body), &resp))
			return cut.Decode(resp.Body, resp.Data, result)
		}
		var f cut.Follower
		for range 2 {
			f.Check(ask)
			f.Take(ask, cut.SetOf(r.orders), cut.Request{})
		}
		lasts := startMirrorSession(r.t, conn, r.orders)
		for _, role := range []string{"team", "guest"} {
			claims["roles"] = []string{role}
			_, err := renew(ctx, conn, r.idp.Token("ann", claims, nil))
			r.want(nil, err)
			at, _ := f.Check(ask)
			if got, want := lasts(), role == "team"; got != want || (at != 0) != want {
				r.t.Errorf("as %s, the fetch session lasts: %v; the cut: %v", role, got, at != 0)
			}
		}
	})
}

func TestMirrorSessionEndsOnlyWithItsOwnTopics(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		conn := value(rpc.Dial(a.ctx, a.Net, a.addrs[0], rpc.DialOptions{}))(a)
		defer conn.Close()
		lasts := startMirrorSession(a.t, conn, a.Broker(1).Image().Topic("orders").ID)
		a.create("other", 1)
		a.want("it outlasts another topic's creation", lasts(), true)
		a.must(a.AddPartitions(a.ctx, "orders", 3, false))
		a.want("it outlasts its topic's growth", lasts(), false)
	})
}

func TestMirrorSessionWithAWrongClock(t *testing.T) {
	testenv.Medium(t)
	for _, name := range []string{"source", "standby"} {
		for _, skew := range []time.Duration{eightDays, -eightDays} {
			t.Run(fmt.Sprint(name, " ", skew), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
					clocks := map[string]*wrongClock{"source": {}, "standby": {}}
					a := newSite(t, network, store, "a", 1, clocks["source"].option)
					b := newSite(t, network, store, "b", 1, clocks["standby"].option)
					a.create("orders", 4, wire.Setting{Key: "retention.age", Value: "none"})
					b.must(b.CreateMirror(b.ctx, a.spec("dr")))
					time.Sleep(untilRest)
					before := a.served("MirrorFetch")
					clocks[name].set(skew)
					b.settle("dr")
					a.want("it has rested", a.served("MirrorFetch")-before <= 15, true)
					a.must(a.write("orders", "x"))
					time.Sleep(20 * time.Millisecond)
					b.holds("orders", "0:x")
					time.Sleep(untilRest)
					network.Stall(a.addrs[0], true)
					time.Sleep(6 * time.Second)
					for _, p := range b.status("dr").Partitions {
						b.want(fmt.Sprint("lag of ", p), p.LagMillis >= 6000 && p.LagMillis < 7500, true)
					}
				})
			})
		}
	}
}

// A pausedReader dials one connection, whose reads wait for resume once paused is set.
type pausedReader struct {
	net.Conn
	network wire.Dialer
	paused  atomic.Bool
	resume  chan struct{}
}

func (r *pausedReader) DialContext(ctx context.Context, network, addr string) (_ net.Conn, err error) {
	r.Conn, err = r.network.DialContext(ctx, network, addr)
	return r, err
}

func (r *pausedReader) Read(b []byte) (int, error) {
	if r.paused.Load() {
		<-r.resume
	}
	return r.Conn.Read(b)
}

func TestMirrorSessionOfAPeerThatNeverReads(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.codec = wire.None
		full := a.create("full", 1)
		a.must(a.write("full", strings.Repeat("x", 600<<10))) // more than a connection holds
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(untilRest)

		reader := &pausedReader{network: a.Net, resume: make(chan struct{})}
		conn := value(rpc.Dial(a.ctx, reader, a.addrs[0], rpc.DialOptions{}))(a)
		defer conn.Close()
		defer close(reader.resume)
		startMirrorSession(a.t, conn, a.Broker(1).Image().Topic("orders").ID)
		reader.paused.Store(true)
		for range 20 {
			value(conn.Begin(a.ctx, firstMirrorFetch(full), new(wire.MirrorFetchResponse)))(a)
		}
		time.Sleep(time.Second)
		a.must(a.write("orders", "x"))
		time.Sleep(20 * time.Millisecond)
		b.holds("orders", "0:x")

		time.Sleep(2 * time.Minute)
		_, err := reader.Write([]byte{0})
		a.want("the source has closed the connection", err != nil, true)
		b.settle("dr")
	})
}

func TestMirrorStatusNamesAQuota(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-idle", 20) // some rest in the same session
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.set("orders", "quota.bytes", "1KiB")
		time.Sleep(untilRest)
		a.codec = wire.None
		a.must(a.write("orders", strings.Repeat("x", 20<<10)))
		time.Sleep(3 * time.Second)
		all := b.status("dr").Partitions
		b.fails(errors.New(all[0].Error), "may use 1KiB a second")
		for _, p := range all[1:] {
			b.want(fmt.Sprint("error of ", p.ID), p.Error, "")
		}
		time.Sleep(20 * time.Second)
		b.settle("dr")
	})
}
