package peernet

import (
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A fetchConn is one of several connections, each with its own calls.
type fetchConn struct {
	pending   []func(*mem.Buf, error)
	receiving bool
	closed    bool
}

func (c *fetchConn) Hello() wire.HelloResponse {
	return wire.HelloResponse{Node: 2, MaxInFlight: 8}
}

func (c *fetchConn) GoBuf(_, _ wire.Message, done func(*mem.Buf, error)) {
	c.pending = append(c.pending, done)
}

func (c *fetchConn) Receiving() bool { return c.receiving }

func (c *fetchConn) Close() {
	c.closed = true
	c.answer(wire.ErrConnLost)
}

func (c *fetchConn) answer(err error) {
	pending := c.pending
	c.pending = nil
	for _, done := range pending {
		done(nil, err)
	}
}

func (f *fixture) fetch(req peer.ReplicaFetchRequest) {
	f.Fetch(2, &req, nil, func(_ *mem.Buf, err error) { f.outcomes = append(f.outcomes, err) })
}

// connectFetcher returns a fetcher's connection, on which its first request waits.
func (f *fixture) connectFetcher(number uint16) *fetchConn {
	f.fetch(peer.ReplicaFetchRequest{Fetcher: number})
	c := new(fetchConn)
	f.dials[len(f.dials)-1](c, nil)
	return c
}

func TestResetDropsAllFetchers(t *testing.T) {
	f := newFixture()
	first, second := f.connectFetcher(0), f.connectFetcher(17)
	f.Reset(2, Replication)
	if !first.closed || !second.closed || len(f.outcomes) != 2 {
		t.Fatalf("%+v, %+v: %v", first, second, f.outcomes)
	}
}

func TestConnectionThatIsBrokenAlone(t *testing.T) {
	// check sends requests that may wait so long, and returns when their connection is dropped.
	check := func(f *fixture, prepare func(c *fetchConn), others *fetchConn, waitsMillis ...uint32) time.Duration {
		began, c := f.now.Mono, f.connectFetcher(1)
		c.answer(nil)
		prepare(c)
		for _, wait := range waitsMillis {
			f.fetch(peer.ReplicaFetchRequest{Fetcher: 1, MaxWaitMillis: wait})
		}
		for !c.closed && f.now.Mono < began+time.Minute {
			if others != nil {
				others.answer(nil)
				f.fetch(peer.ReplicaFetchRequest{Fetcher: 2})
			}
			f.pass(50 * time.Millisecond)
		}
		return f.now.Mono - began
	}
	want := func(what string, got, want time.Duration) {
		t.Helper()
		if got != want {
			t.Errorf("%s: dropped after %v, want %v", what, got, want)
		}
	}
	f, silent, timeout := newFixture(), func(*fetchConn) {}, timeouts[Replication]
	want("a silent node, which is for the failure detector", check(f, silent, nil, 250), timeout)
	other := f.connectFetcher(2)
	want("a slow response", check(f, func(c *fetchConn) { c.receiving = true }, other, 250), timeout)
	want("an ordinary request", check(f, silent, other, 250), 1250*time.Millisecond)
	for f.now.Mono < 2*timeout+watchPause {
		want("soon again", check(f, silent, other, 250), timeout)
	}
	want("a parked request", check(f, silent, other, 2000), 3*time.Second)

	f = newFixture()
	want("an ordinary request behind a parked one", check(f, silent, f.connectFetcher(2), 2000, 250), 1250*time.Millisecond)
}

func TestLateResponsesKeepTheirConnection(t *testing.T) {
	f := newFixture()
	slow, other := f.connectFetcher(1), f.connectFetcher(2)
	for range 3 {
		f.fetch(peer.ReplicaFetchRequest{Fetcher: 1})
	}
	for step := 1; step <= 100; step++ {
		other.answer(nil)
		f.fetch(peer.ReplicaFetchRequest{Fetcher: 2})
		if f.pass(50 * time.Millisecond); slow.closed {
			t.Fatalf("dropped after %v", f.now.Mono)
		}
		if step%9 == 0 { // each waits for three others
			done := slow.pending[0]
			slow.pending = slow.pending[1:]
			done(nil, nil)
			f.fetch(peer.ReplicaFetchRequest{Fetcher: 1})
		}
	}
}
