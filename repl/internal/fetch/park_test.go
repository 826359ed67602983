package fetch

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// idle lets d pass in small steps, and returns how many requests were sent.
func (p *pair) idle(d time.Duration) int {
	const step = 10 * time.Millisecond
	before := len(p.requests)
	for range d / step {
		p.run(step)
	}
	return len(p.requests) - before
}

// parkedPair returns a pair whose request has been parked for fetchWait.
func parkedPair(t *testing.T) *pair {
	p := newPair(t)
	p.server.SetParking(true)
	p.cursor.client.SetParking(true)
	p.report(1)
	p.run(0)
	p.idle((parkAfter + 2) * fetchWait)
	want(t, "active ends", p.active(), "[false false]")
	return p
}

// active returns the opinions of the leader and the follower.
func (p *pair) active() []bool { return []bool{p.server.Active(2), p.cursor.client.Active(1)} }

func TestIdleFetcherParks(t *testing.T) {
	p := parkedPair(t)
	want(t, "requests in a minute", p.idle(time.Minute), 30)
	p.idle(parkedWait - 2*fetchWait)
	p.produce()
	want(t, "results", p.results, "[OK]")
	want(t, "limit after the long wait", p.cursor.fetcher.Load().limit.bytes(), maxFetchBytes)
	p.report(2)
	p.run(0)
	want(t, "active ends", p.active(), "[true true]")
}

func TestParkingDelaysNoWatermark(t *testing.T) {
	p := parkedPair(t)
	old := p.FetchView()
	p.highWatermark = 1
	p.source.Announce(old, p.FetchView())
	p.source.Respond()
	p.run(time.Millisecond)
	want(t, "results", p.results, "[OK]")
}

func TestParkingDelaysNoPosition(t *testing.T) {
	p := parkedPair(t)
	at := p.cursor.reported
	at.Flushed = 1
	p.cursor.Report(1, LaneSync, at, p.Runtime.Now())
	p.run(time.Millisecond)
	_, at, _ = p.source.Position(2)
	want(t, "flushed", at.Flushed, 1)

	p = parkedPair(t)
	p.cursor.Stop()
	p.run(time.Millisecond)
	want(t, "fetched after a removal", p.source.Fetched(), false)
}

func TestLeaderInDoubtMissesItsFollowerSoon(t *testing.T) {
	p := parkedPair(t)
	p.server.SetParking(false)
	p.Pass(time.Millisecond) // no request arrives from here on
	p.Pass(parkedTimeout)
	want(t, "sessions", p.server.Sessions(), 0)
}

func TestCutRouteIsActive(t *testing.T) {
	p := parkedPair(t)
	p.Pass(parkedWait)
	want(t, "the leader, without a request", p.server.Active(2), true)
	p.Pass(parkedWait + fetchWait)
	want(t, "the follower, without a response", p.cursor.client.Active(1), true)
}

func TestResetOfParkedRequestIsNoSilence(t *testing.T) {
	p := parkedPair(t)
	p.Pass(parkedWait) // the next request stays in the network
	p.Pass(parkedWait - fetchWait)
	p.lastDone(nil, wire.ErrConnLost)
	f := p.cursor.fetcher.Load()
	want(t, "silent since", f.silentSince, "0s")
	want(t, "limit", f.limit.bytes(), maxFetchBytes)
}
