package rpc

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A tally counts the refusals a server makes by itself.
type tally struct {
	mu sync.Mutex
	n  map[wire.Limit]int
}

func (a *tally) note(l wire.Limit, _ string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.n == nil {
		a.n = map[wire.Limit]int{}
	}
	a.n[l]++
}

func (a *tally) of(l wire.Limit) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.n[l]
}

// TestHalfFrames: many peers claim the largest frame and send little of it. What
// they hold is what they sent, so others are served.
func TestHalfFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const budget = 4 << 20
		b := newBed(t, echo, func(s *Server) { s.Budget = mem.NewBudget(budget) })
		var slow []*peer
		for range 40 {
			p := b.helloPeer()
			p.send(append(claim(MaxFrame, wire.APIProduce, 2), make([]byte, 1000)...))
			slow = append(slow, p)
		}
		synctest.Wait()
		if n := b.server.Budget.Used(); n != 40*transport.InitialFrameBytes {
			t.Fatalf("%d bytes of the budget taken by claims", n)
		}
		p := b.helloPeer()
		for id := range uint32(100) {
			p.send(trimFrame(id, 7))
			if h, _ := p.recv(); h.code != wire.CodeOK {
				t.Fatalf("request %d beside half frames answered %v", id, h)
			}
		}
		for _, p := range slow {
			p.wantClosed()
		}
	})
}

// TestClaimGrows sends a frame piece by piece to a server that has memory for
// half of it: it is refused once there is no more, what it held comes back, and
// the connection serves the next request.
func TestClaimGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(budget, connBudget int64, want wire.Limit) {
			t.Helper()
			var refused tally
			b := newBed(t, echo, func(s *Server) {
				s.Budget, s.ConnBudget, s.Refused = mem.NewBudget(budget), connBudget, refused.note
			})
			p := b.helloPeer()
			const size = 4 << 20
			big := append(claim(size, wire.APIProduce, 2), make([]byte, size-(requestLen-sizeLen))...)
			most := int64(0)
			for len(big) > 0 {
				n := min(len(big), 50_000)
				p.send(big[:n])
				big = big[n:]
				synctest.Wait()
				most = max(most, b.server.Budget.Used())
			}
			if most < 1<<20 || b.server.Budget.Used() != 0 {
				t.Fatalf("at most %d bytes charged, %d still", most, b.server.Budget.Used())
			}
			if h, body := p.recv(); h.code != wire.CodeBusy || h.throttle == 0 || wire.NewReader(body).String() != noMemory[want] {
				t.Fatalf("%v: %q", h, body)
			}
			if refused.of(want) != 1 || len(refused.n) != 1 {
				t.Fatalf("counted %v, want one of %v", refused.n, want)
			}
			p.send(trimFrame(3, 0))
			if h, _ := p.recv(); h.code != wire.CodeOK {
				t.Fatal(h)
			}
			p.Close()
			b.stop()
		}
		f(2<<20, 64<<20, wire.LimitMemory)
		f(64<<20, 2<<20, wire.LimitConnectionMemory)
	})
}

// TestUnidentified opens connections that never say Hello: further ones are
// closed at once, and there is room again when one has said it or has gone.
func TestUnidentified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused tally
		b := newBed(t, echo, func(s *Server) { s.MaxUnidentified, s.Refused = 3, refused.note })
		silent := []*peer{b.peer(), b.peer(), b.peer()}
		synctest.Wait()
		for range 2 {
			b.peer().wantClosed()
		}
		if n := refused.of(wire.LimitUnidentified); n != 2 || b.server.Stats().Refused != 2 {
			t.Fatalf("%d counted, %d closed", n, b.server.Stats().Refused)
		}
		silent[0].send(requestFrame(wire.APIHello, 0, 1, &wire.HelloRequest{Client: "late"}))
		silent[0].recv()
		silent[0].send(requestFrame(wire.APIHello, 0, 2, &wire.HelloRequest{Client: "twice"})) // must not count twice
		silent[0].recv()
		silent[1].Close()
		synctest.Wait()
		b.helloPeer()
		b.helloPeer()
		again := []*peer{b.peer(), b.peer()}
		synctest.Wait()
		b.peer().wantClosed()
		again[0].wantClosed() // their time for Hello is over
		for range 3 {
			b.helloPeer()
		}
	})
}

// TestAcceptRate connects many at once: they are accepted at the rate, none is
// refused.
func TestAcceptRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, echo, func(s *Server) { s.AcceptRate = 20 })
		start := time.Now()
		for range 42 {
			b.dial()
		}
		// Two at once and one into debt, then one every 50 ms; the last need not wait.
		if d := time.Since(start); d != 39*50*time.Millisecond {
			t.Fatalf("42 connections in %v", d)
		}
		if s := b.server.Stats(); s.Refused != 0 || s.Conns != 42 {
			t.Fatalf("%+v", s)
		}
	})
}

// TestHoldOff: a connection whose handler wants it to hold off is answered at
// once and read later; others are not delayed.
func TestHoldOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, handlerFunc(func(c *Call) {
			if c.Session() == "greedy" {
				c.HoldOff(time.Second)
			}
			echo(c)
		}), func(s *Server) {
			n := 0
			s.Session = func(owner any) any {
				if n++; n == 1 && owner == nil {
					return "greedy"
				}
				return nil
			}
		})
		greedy, other := b.helloPeer(), b.helloPeer()
		start := time.Now()
		for id := range uint32(5) {
			greedy.send(trimFrame(id, 0))
		}
		for id := range uint32(5) {
			greedy.recv()
			if d := time.Since(start); d != time.Duration(id)*time.Second {
				t.Fatalf("answer %d after %v", id, d)
			}
			now := time.Now()
			other.send(trimFrame(id, 0))
			if other.recv(); time.Since(now) != 0 {
				t.Fatalf("the other one waited %v", time.Since(now))
			}
		}
		greedy.send(trimFrame(9, 0))
		synctest.Wait()
		b.stop() // does not wait for it
		if d := time.Since(start); d > 6*time.Second {
			t.Fatalf("stopped after %v", d)
		}
	})
}

// TestRetryAfter: a fetch that is answered with refusals in it tells when to ask
// again.
func TestRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, handlerFunc(func(c *Call) {
			c.RetryAfter(3 * time.Second)
			c.RetryAfter(time.Second)
			c.Reply(&wire.FetchResponse{Partitions: []wire.FetchResult{{Code: wire.CodeQuota}}})
		}), nil)
		var resp wire.FetchResponse
		if err := b.dial().Do(context.Background(), &wire.FetchRequest{}, &resp); err != nil || resp.RetryAfter != 3*time.Second {
			t.Fatalf("%+v, %v", resp, err)
		}
	})
}

// TestLimitNames: every limit has a name of its own.
func TestLimitNames(t *testing.T) {
	seen := map[string]bool{}
	for l := range wire.NumLimits {
		if name := l.String(); (name == "") != (l == wire.NoLimit) || seen[name] {
			t.Errorf("limit %d is called %q", l, name)
		}
		seen[l.String()] = true
	}
}
