package backlog

import (
	"testing"
	"time"
)

func TestGateSlowsNearTheLimit(t *testing.T) {
	const limit = 64_000_000
	// f offers 10 kB each millisecond for ten seconds, with the backlog held at one level.
	f := func(backlog, leaders int64, o offer, wantPerSecond int64) {
		t.Helper()
		g := gate{reading: reading{all: level{"g", backlog}, leaders: leaders}}
		o.bytes = 10_000
		for now := time.Duration(0); now < 10*time.Second; now += time.Millisecond {
			g.measured = g.admitted
			g.admit(o, limit, now)
		}
		if got := g.admitted / 10; got < wantPerSecond || got > wantPerSecond*105/100 {
			t.Errorf("backlog %d, %d leaders, %+v: got %d B/s, want %d", backlog, leaders, o, got, wantPerSecond)
		}
	}
	plain := offer{retries: true}
	f(30e6, 4, plain, 10e6)
	f(32e6, 4, plain, 4e6)
	f(48e6, 4, plain, 2e6)
	f(48e6, 1, plain, 8e6)
	f(63e6, 1, plain, 2e6)
	f(limit, 1, plain, 0)
	f(63e6, 1, offer{}, 10e6) // to slow acks=0 would be to lose records
	f(limit, 1, offer{}, 0)
	f(limit, 1, offer{retries: true, transactional: true}, 2e6) // all of it lies behind an open transaction
	f(limit, 1, offer{retries: true, transactional: true, open: true}, 10e6)
}

func TestGateWithoutRounds(t *testing.T) {
	g := gate{reading: reading{all: level{"g", 1000}, leaders: 3}}
	for second := range time.Duration(1000) {
		g.admit(offer{bytes: 10, retries: true}, 4000, second*time.Second)
	}
	if g.admitted != 1000 {
		t.Fatalf("admitted %d bytes, want a third of the headroom of 3000", g.admitted)
	}
}
