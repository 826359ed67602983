package fault

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestACommitClaimsOneFault(t *testing.T) {
	var s State
	for range 2 { // a repeated request adds nothing
		s.Add(Fault{Kind: LoseTxnCommit, Name: "a", Token: "1"})
		s.Add(Fault{Kind: LoseTxnCommit, Token: "2"})
	}
	f := func(kind Kind, name, occasion string, want bool) {
		t.Helper()
		if got := s.Claim(kind, name, occasion); got != want {
			t.Fatalf("claimed: %v; %+v", got, s)
		}
	}

	f(LoseOffsetCommit, "a", "w", false)
	f(LoseTxnCommit, "a", "x", true)
	f(LoseTxnCommit, "a", "x", true) // after an unknown outcome
	f(LoseTxnCommit, "b", "y", true)
	f(LoseTxnCommit, "a", "z", false)
}

func TestStateIsBounded(t *testing.T) {
	var s State
	name := strings.Repeat("\x01", maxName) // the longest in JSON
	for i := range 200 {
		token := fmt.Sprintf("%026d", i)
		s.MoveClock(1e10, 2e12, token)
		if err := s.Add(Fault{Kind: LoseOffsetCommit, Name: name, Token: token}); (err == nil) != (i < maxFaults) {
			t.Fatal(i, err)
		}
	}
	if text, _ := json.Marshal(s); len(text) > 62<<10 {
		t.Fatalf("%d bytes leave no space in an item for the faults to fire", len(text))
	}
	s.Clear()
	if err := s.Add(Fault{Kind: Throttle}); err != nil || len(s.Faults) != maxFaults || s.Throttle().ID != maxFaults+1 {
		t.Fatal(err, s.Faults)
	}
}

func TestDelayTime(t *testing.T) {
	var s State
	s.MoveClock(1000, 10, "a")
	s.MoveClock(1000, 15, "a")
	s.MoveClock(2000, 20, "b")
	s.MoveClock(-3000, 30, "c")
	for wall, want := range map[int64]int64{11: 11, 19: 1019, 29: 3029, 39: 39} {
		if got := s.DelayTime(wall); got != want {
			t.Errorf("at %d: %d, want %d", wall, got, want)
		}
	}
}

// A record of a delay topic may be read many steps after its append, as in an open transaction.
func TestForgottenStepsMakeNoRecordEarly(t *testing.T) {
	var s State
	s.MoveClock(5000, 10, "first")
	want := s.DelayTime(20)
	for i := range int64(2 * maxSteps) {
		if s.MoveClock(1, 30+i, fmt.Sprint(i)); s.DelayTime(20) < want {
			t.Fatalf("after %d steps its delay counts from %d, want at least %d", i+1, s.DelayTime(20), want)
		}
	}
}

func TestDelivered(t *testing.T) {
	ends := map[string]wire.Offset{}
	f := func(served, due int, end, taken wire.Offset, want bool) {
		t.Helper()
		leader := Delays{Ends: map[string]wire.Offset{"p": end}}
		coordinator := Delays{Shards: 2, Served: served, Due: due, Taken: map[string]wire.Offset{"p": taken}}
		if err := delivered([]Status{{Delays: leader}, {Delays: coordinator}}, ends); (err == nil) != want {
			t.Fatal(err)
		}
	}

	f(2, 0, 5, 4, false) // a record is still in the delay topic
	f(2, 1, 5, 5, false)
	f(1, 0, 5, 5, false) // a shard is moving
	f(2, 0, 9, 5, true)  // later records are not awaited
}
