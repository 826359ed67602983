package peernet

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A fixture is node 1's network with hand-driven time, dials and connection.
type fixture struct {
	*Network
	now      mem.Now
	dials    []func(Conn, error)
	hello    wire.HelloResponse
	sent     []wire.NodeID // the number in each request, in order
	pending  []func(*mem.Buf, error)
	outcomes []error
}

func newFixture() *fixture {
	f := &fixture{hello: wire.HelloResponse{Node: 2, MaxInFlight: 4}}
	f.Network = New(Config{
		Self: 1, Wheel: mem.NewWheel(), Now: func() mem.Now { return f.now },
		Address: func(wire.NodeID, Channel) string { return "two" },
		Dial:    func(_ wire.NodeID, _ string, done func(Conn, error)) { f.dials = append(f.dials, done) },
	})
	return f
}

type fakeConn struct{ f *fixture }

func (c fakeConn) Hello() wire.HelloResponse { return c.f.hello }

func (c fakeConn) GoBuf(req, _ wire.Message, done func(*mem.Buf, error)) {
	c.f.sent, c.f.pending = append(c.f.sent, req.(*peer.IntroduceRequest).Node), append(c.f.pending, done)
}

func (c fakeConn) Close() {
	for len(c.f.pending) > 0 {
		c.f.answer(wire.ErrConnLost)
	}
}

func (f *fixture) answer(err error) {
	done := f.pending[0]
	f.pending = f.pending[1:]
	done(nil, err)
}

func (f *fixture) call(n wire.NodeID) {
	for i := range n {
		f.Call(2, Command, &peer.IntroduceRequest{Node: i}, nil, func(err error) { f.outcomes = append(f.outcomes, err) })
	}
}

func (f *fixture) connect() { f.dials[len(f.dials)-1](fakeConn{f}, nil) }

func (f *fixture) pass(d time.Duration) {
	f.now.Mono += d
	f.config.Wheel.Advance(f.now.Mono)
}

func TestOrderAndWindow(t *testing.T) {
	f := newFixture()
	f.call(4)
	f.connect()
	f.answer(wire.Errorf(wire.CodeConflict, "a refusal keeps the connection"))
	if !slices.Equal(f.sent, []wire.NodeID{0, 1, 2}) || len(f.dials) != 1 || wire.CodeOf(f.outcomes[0]) != wire.CodeConflict {
		t.Fatalf("sent %v after %d dials: %v", f.sent, len(f.dials), f.outcomes)
	}
}

// TestEveryCallEnds makes three calls, of which a connection takes two.
func TestEveryCallEnds(t *testing.T) {
	check := func(wantUnknown int, fault func(*fixture)) {
		t.Helper()
		f, unknown := newFixture(), 0
		f.call(3)
		fault(f)
		for _, err := range f.outcomes {
			code := wire.CodeOf(err)
			if !code.Retriable() || code.Definite() != errors.Is(err, wire.ErrNotSent) {
				t.Errorf("%v has the code %v", err, code)
			}
			if !code.Definite() {
				unknown++
			}
		}
		if len(f.outcomes) != 3 || unknown != wantUnknown {
			t.Errorf("%v; want three, %d of them unknown", f.outcomes, wantUnknown)
		}
	}

	check(0, func(f *fixture) { f.dials[0](nil, syscall.ECONNREFUSED) })
	check(0, func(f *fixture) { f.pass(timeouts[Command]) })
	check(0, func(f *fixture) { f.hello.Node = 3; f.connect() })
	check(0, func(f *fixture) { f.hello.Cluster[0] = 1; f.connect() })
	check(0, func(f *fixture) { f.Close(); f.connect() })
	check(2, func(f *fixture) { f.connect(); f.pass(timeouts[Command]) })
	check(2, func(f *fixture) { f.connect(); f.answer(wire.ErrConnLost) })
	check(2, func(f *fixture) { f.connect(); f.Reset(2, Command) })
	check(2, func(f *fixture) { f.connect(); f.Close() })
}

func TestQueueAndRedialAreBounded(t *testing.T) {
	f := newFixture()
	if f.call(maxQueued + 1); len(f.outcomes) != 1 || !errors.Is(f.outcomes[0], errQueueFull) {
		t.Fatalf("%v", f.outcomes)
	}
	f.dials[0](nil, syscall.ECONNREFUSED)
	f.call(1)
	early := len(f.dials)
	if f.pass(dialGap); early != 1 || len(f.dials) != 2 {
		t.Fatalf("%d dials at once, %d after the pause", early, len(f.dials))
	}
}

type slowConn struct {
	fakeConn
	receiving *bool
}

func (c slowConn) Transferring(time.Duration) bool { return *c.receiving }

func TestCatchUpTimesOutOnlyWithoutProgress(t *testing.T) {
	f, receiving := newFixture(), true
	f.Call(2, CatchUp, &peer.IntroduceRequest{}, nil, func(err error) { f.outcomes = append(f.outcomes, err) })
	f.dials[0](slowConn{fakeConn{f}, &receiving}, nil)
	f.pass(5 * time.Minute)
	if len(f.outcomes) != 0 {
		t.Fatalf("a call that makes progress ended with %v", f.outcomes)
	}
	receiving = false
	f.pass(2 * time.Second)
	if len(f.outcomes) != 1 {
		t.Fatal("a stalled call did not end")
	}
}

func TestTrouble(t *testing.T) {
	f := newFixture()
	check := func(when string, want bool) {
		t.Helper()
		if got := f.TakeTrouble(2, Command, time.Second); got != want {
			t.Errorf("%s: trouble is %v", when, got)
		}
	}

	f.call(1)
	check("with a new call", false)
	f.dials[0](nil, syscall.ECONNREFUSED)
	check("after a failed dial", true)
	check("once that is known", false)
	f.call(2)
	f.pass(2 * time.Second)
	check("during a long dial", true)
	f.connect()
	f.answer(nil)
	check("without a response", true)
	f.answer(wire.Errorf(wire.CodeConflict, "refused"))
	check("after a refusal", false)
	f.call(1)
	f.answer(wire.ErrConnLost)
	check("after a lost connection", true)
}
