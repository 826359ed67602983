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
	want(t, "high watermarks", p.commits, "[1]")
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

func TestParkingIgnoresTheWallClock(t *testing.T) {
	for _, step := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		p := parkedPair(t)
		session := p.requests[0].Session
		p.ClockError = step
		want(t, "requests after the step", p.idle(fetchWait), 0)
		want(t, "active ends", p.active(), "[false false]")
		want(t, "requests in a minute", p.idle(time.Minute), 30)
		want(t, "session", p.requests[len(p.requests)-1].Session, session)

		p.ClockError, p.deaf = 2*step, true
		p.idle(parkedWait)
		want(t, "active ends without responses", p.active(), "[true true]")
		p.idle(parkedTimeout)
		want(t, "sessions", p.server.Sessions(), 0)
	}
}

func TestParkedFollowerStopsReading(t *testing.T) {
	p := parkedPair(t)
	p.deaf = true
	for range 100 {
		p.produce()
	}
	want(t, "the leader is active", p.server.Active(2), true)
	want(t, "requests", p.idle(sessionTimeout), 0)
	want(t, "unread responses", p.unread, 1)
	want(t, "sessions", p.server.Sessions(), 0)
	want(t, "fetched", p.source.Fetched(), false)

	p.deaf = false
	p.lastDone(nil, wire.ErrConnLost)
	p.idle(maxBackoff)
	want(t, "results on a new connection", p.results, "[OK]")
}

func TestParkedLeaderStopsReading(t *testing.T) {
	p := parkedPair(t)
	client := p.cursor.client
	p.Pass(parkedWait)
	for range 2 { // the parked request, then a probe
		p.Pass(parkedWait + sessionTimeout)
		want(t, "unread requests", len(p.network), 1)
		want(t, "the follower is active", client.Active(1), true)
		p.network = nil
		p.lastDone(nil, wire.ErrConnLost) // the transport gives up
		p.Pass(maxBackoff)
		want(t, "wait of the next request", p.requests[len(p.requests)-1].MaxWaitMillis, 0)
	}
	want(t, "silent leaders", client.SilentLeaders(), "[1]")

	p.idle((parkAfter + 2) * fetchWait)
	want(t, "silent leaders once it reads", client.SilentLeaders(), "[]")
	want(t, "active ends", p.active(), "[false false]")
}
