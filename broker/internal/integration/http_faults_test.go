package integration

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var httpSeeds = flag.Uint64("http-seeds", 2, "runs of TestHTTPAppendsUnderFaults")

// An appendLedger holds what the responses to appends have promised of each value.
type appendLedger struct {
	mu      sync.Mutex
	stored  map[string]wire.Offset
	refused map[string]bool
	unknown int
}

func newAppendLedger() *appendLedger {
	return &appendLedger{stored: map[string]wire.Offset{}, refused: map[string]bool{}}
}

// send appends a value to orders. It returns the partition's end, or -1 if the response does not give it.
func (l *appendLedger) send(u webUser, query, value string) (end wire.Offset) {
	w := u.send("POST", "records?topic=orders"+query, fmt.Sprintf(`{"value":%q}`, value))
	response := struct {
		Records    []struct{ Offset wire.Offset }
		Indefinite bool
		End        wire.Offset
	}{End: -1}
	if err := json.Unmarshal(w.Body.Bytes(), &response); err != nil || w.Code == http.StatusInternalServerError {
		u.t.Errorf("%s: %d %s", value, w.Code, w.Body)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case w.Code == http.StatusOK:
		l.stored[value] = response.Records[0].Offset
		return l.stored[value] + 1
	case response.Indefinite:
		l.unknown++
	default:
		l.refused[value] = true
	}
	return response.End
}

// check compares the promises with the log.
func (l *appendLedger) check(u webUser) {
	found := map[string]wire.Offset{}
	for next, end := wire.Offset(0), wire.Offset(1); next < end; {
		var page struct {
			Next, End wire.Offset
			Records   []struct {
				Offset wire.Offset
				Value  string
			}
		}
		w := u.send("GET", fmt.Sprint("fetch?topic=orders&offset=", next), "")
		if json.Unmarshal(w.Body.Bytes(), &page) != nil || page.Next <= next {
			u.t.Fatalf("at offset %d: %d %s", next, w.Code, w.Body)
		}
		for _, r := range page.Records {
			if _, twice := found[r.Value]; twice || l.refused[r.Value] {
				u.t.Errorf("%s is at offset %d, although it is a duplicate or was refused", r.Value, r.Offset)
			}
			found[r.Value] = r.Offset
		}
		next, end = page.Next, page.End
	}
	for value, want := range l.stored {
		if got, ok := found[value]; !ok || got != want {
			u.t.Errorf("%s was acknowledged at offset %d, but is not there", value, want)
		}
	}
	if len(l.stored) == 0 {
		u.t.Error("no append succeeded")
	}
}

// TestHTTPAppendsUnderFaults runs the real HTTP handlers, whose goroutines the simulator cannot schedule.
func TestHTTPAppendsUnderFaults(t *testing.T) {
	testenv.Medium(t)
	for seed := range *httpSeeds {
		withLogins(t, 3, func(ctx context.Context, s *secured) {
			s.Net.SetDelay(5 * time.Millisecond)
			ledger, random := newAppendLedger(), rand.New(rand.NewPCG(seed, 0))
			var entries [3]atomic.Pointer[webUser]
			reconnect := func() {
				for i := range entries {
					entries[i].Store(new(s.web(i+1, "admin")))
				}
			}
			reconnect()
			var writers sync.WaitGroup
			var healed atomic.Bool
			for i := range entries {
				writers.Go(func() {
					for n, end := 0, wire.Offset(0); !healed.Load(); n++ {
						query := ""
						if n%3 != 0 {
							query = fmt.Sprint("&expected_offset=", end)
						}
						end = max(end, ledger.send(*entries[i].Load(), query, fmt.Sprint(i, "-", n)))
						time.Sleep(time.Duration(n%4) * 50 * time.Millisecond)
					}
				})
			}
			for range 3 {
				time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond)
				switch victim := 1 + random.IntN(3); random.IntN(4) {
				case 0:
					s.Net.Cut(testcluster.PeerAddr(victim))
				case 1:
					s.Net.Stall(testcluster.PeerAddr(victim), true)
					time.Sleep(time.Duration(random.IntN(12)) * time.Second)
					s.Net.Stall(testcluster.PeerAddr(victim), false)
				case 2:
					s.Stop(victim)
				default:
					s.Kill(victim)
				}
				s.Restart()
				reconnect()
			}
			healed.Store(true)
			writers.Wait()
			u := s.web(1, "admin")
			u.post("records?topic=orders", `{"value":"last"}`, 200)
			if ledger.check(u); s.t.Failed() {
				s.t.Logf("seed %d", seed)
			}
		})
	}
}

// TestHTTPAppendsDuringShutdown expects a known outcome for each append through a broker that stops.
func TestHTTPAppendsDuringShutdown(t *testing.T) {
	for victim := 1; victim <= 3; victim++ {
		withLogins(t, 3, func(ctx context.Context, s *secured) {
			s.Net.SetDelay(5 * time.Millisecond)
			ledger, u := newAppendLedger(), s.web(victim, "admin")
			ledger.send(u, "", "first")
			var running sync.WaitGroup
			running.Go(func() { s.Stop(victim) })
			for n := range 12 {
				running.Go(func() { ledger.send(u, "", fmt.Sprint(n)) })
				time.Sleep(15 * time.Millisecond)
			}
			running.Wait()
			if ledger.check(s.web(victim%3+1, "admin")); ledger.unknown > 0 {
				s.t.Errorf("stopping node %d left %d outcomes unknown", victim, ledger.unknown)
			}
		})
	}
}

// TestHTTPAppendAdmitsPartialEffect checks that a failure does not pass for one that is safe to repeat.
func TestHTTPAppendAdmitsPartialEffect(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: "halves", Partitions: 2, Placement: [][]wire.NodeID{{1}, {3}}})
		s.want(nil, err)
		s.Stop(3)
		u := s.web(2, "admin")
		u.post("records?topic=halves", `[{"partition":1}]`, 503, `"indefinite":false`)
		u.post("records?topic=halves", `[{"partition":0},{"partition":1}]`, 503, `"indefinite":true`, `{"partition":0,"offset":0}`)
	})
}
