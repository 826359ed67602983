package fetch

import (
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/wire/peer"
)

// A leader with a backlog fills each credit, and the responses share a link of a given rate.
func TestWindowFillsALinkWithoutFloodingIt(t *testing.T) {
	f := func(roundTrip time.Duration, rate, minRate int, maxDelay time.Duration) {
		t.Helper()
		type response struct {
			sent, arrives time.Duration
			bytes         int
		}
		var w window
		var inFlight []response
		var now, linkFree, longest time.Duration
		w.received(maxCredits, roundTrip, 0, 1)
		const warmUp, measured = 20 * time.Second, 10 * time.Second
		total := 0
		for now < warmUp+measured {
			for least, most := w.credits(); len(inFlight) < least; {
				bytes := max(maxFetchBytes/most, minCreditBytes)
				linkFree = max(linkFree, now+roundTrip) + time.Duration(bytes)*time.Second/time.Duration(rate<<20)
				inFlight = append(inFlight, response{now, linkFree, bytes})
			}
			r := inFlight[0]
			inFlight, now = inFlight[1:], r.arrives
			if w.received(maxCredits, now-r.sent, 0, 1); now > warmUp {
				total, longest = total+r.bytes, max(longest, now-r.sent)
			}
		}
		if got := total >> 20 / int(measured/time.Second); got < minRate || longest > maxDelay {
			t.Errorf("%d MiB/s and %v: got %d MiB/s with a delay of %v, want %d and %v", rate, roundTrip, got, longest, minRate, maxDelay)
		}
	}
	const ms = time.Millisecond
	f(30*ms, 1200, 550, 45*ms)
	f(100*ms, 1200, 550, 150*ms)
	f(100*ms, 300, 290, 250*ms)
	f(30*ms, 100, 98, 170*ms)
	f(30*ms, 12, 11, 700*ms) // no more than maxFetchBytes are in flight
}

func TestCatchUpUsesAWindowUnlessHeldBack(t *testing.T) {
	p := newPair(t)
	p.cursor.Report(1, LaneCatchUp, peer.ReplicaPosition{ID: logtest.Name.ID}, p.Runtime.Now())
	f := p.cursor.fetcher.Load()
	credits := func() int {
		least, _ := f.credits()
		return least
	}
	f.window.received(maxCredits, 100*time.Millisecond, 0, 1)
	want(t, "credits on a long link", credits(), baseCredits+1)
	f.backlogs[p.Disk].Store(int64(f.window.maxSize() * minCreditBytes))
	want(t, "beside one slow partition", credits(), baseCredits+1)
	p.cursor.Delay(p.Runtime.Mono() + time.Millisecond)
	want(t, "after a delay", credits(), 1)
	p.Pass(2 * slowFetch)
	want(t, "later", credits(), baseCredits+1)
	f.client.SetCatchUpRate(1 << 20)
	want(t, "with a throttle", credits(), 1)
}

func TestEmptyResponsesDoNotGrowAWindow(t *testing.T) {
	var w window
	for range 100 {
		w.received(maxCredits, 100*time.Millisecond, 0, 0)
	}
	if _, most := w.credits(); most != baseCredits {
		t.Errorf("got %d credits, want %d", most, baseCredits)
	}
}
