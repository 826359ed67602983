package console

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

func stored(s state.State) progress {
	offset, metadata := s.Encode()
	return progressOf(wire.GroupOffset{Offset: offset, Metadata: metadata})
}

func spell(s recordState) string {
	text := s.State
	if s.Deliveries > 0 {
		text += fmt.Sprint(" x", s.Deliveries)
	}
	if s.Due > 0 {
		text += fmt.Sprint(" due ", s.Due)
	}
	if s.Behind != nil {
		text += fmt.Sprint(" of ", *s.Behind)
	}
	if s.Retry != nil {
		text += ", " + spell(*s.Retry)
	}
	return text
}

func TestRecordStates(t *testing.T) {
	h := groupHistory{topic: "t", lettersFrom: 5}
	h.discards.Add("t", 0, 2, 900)
	h.retries = stored(state.State{Next: 3, Runs: []state.Run{{First: 2, Length: 1, Kind: state.Locked, Deliveries: 1}}})
	h.source = stored(state.State{Next: 50, SavedAt: 1000, Clock: 70,
		Runs: []state.Run{
			{First: 10, Length: 2, Kind: state.Locked, Deliveries: 1},
			{First: 13, Length: 1, Kind: state.BackingOff, Deliveries: 2, WaitMillis: 5000, Key: 4},
			{First: 14, Length: 1, Kind: state.BackingOff, Deliveries: 2, WaitMillis: 500},
			{First: 15, Length: 1, Kind: state.Rejected, Deliveries: 1},
			{First: 16, Length: 1},
		},
		Parked: []state.ParkedKey{
			{Key: 5, From: 20, Records: 2, Deliveries: 3, Due: 3070},
			{Key: 6, From: 30, Records: 1, Waiting: true, Origin: 7},
			{Key: 7, Waiting: true, Origin: -1},
		}})
	f := func(r foundRecord, want string) {
		t.Helper()
		for _, offset := range []*wire.Offset{&r.previous, &r.retry, &r.letter} {
			if *offset == 0 {
				*offset = -1
			}
		}
		if got := spell(h.stateOf(r, 2000)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	type r = foundRecord

	f(r{offset: 50}, "not_yet")
	f(r{offset: 11}, "locked x1")
	f(r{offset: 12}, "accepted") // beyond the committed offset
	f(r{offset: 12, aborted: true}, "passed")
	f(r{offset: 12, doubtful: true}, "passed")
	f(r{offset: 13, key: 4}, "backing_off x2 due 6000")
	f(r{offset: 14}, "retrying x2")
	f(r{offset: 15}, "becoming_letter x1")

	f(r{offset: 16, key: 1, previous: 11}, "behind_record")
	f(r{offset: 16, key: 1, previous: 12}, "not_yet")
	f(r{offset: 16, key: 1, previous: 15}, "not_yet") // only a strict queue names a dead record's key
	f(r{offset: 16, previous: 11}, "not_yet")         // null keys have no order
	f(r{offset: 16, key: 4}, "behind_record")
	f(r{offset: 19, key: 5}, "accepted")
	f(r{offset: 20, key: 5}, "backing_off x3 due 4000")
	f(r{offset: 21, key: 5}, "behind_record")
	f(r{offset: 21, key: 1}, "accepted")

	f(r{offset: 7, key: 6}, "dead_letter") // although the search has missed it
	f(r{offset: 30, key: 6}, "behind_letter of 7")
	f(r{offset: 31, key: 6, aborted: true}, "not_yet")
	f(r{offset: 40, key: 7}, "accepted")
	f(r{offset: 60, key: 7}, "behind_letter")
	f(r{offset: 7, key: 6, retry: 3}, "redriven, not_yet")
	f(r{offset: 7, key: 6, retry: 2}, "redriven, locked x1")
	f(r{offset: 7, key: 6, retry: 1}, "accepted, passed")
	f(r{offset: 7, key: 6, retry: 1, letter: 5}, "dead_letter, passed")
	f(r{offset: 11, letter: 5}, "locked x1") // after a seek
	f(r{offset: 2}, "discarded")

	// A redrive has committed, and has yet to trim.
	f(r{offset: 2, letter: 4}, "discarded")
	f(r{offset: 7, key: 6, retry: 2, letter: 4}, "redriven, locked x1")
	f(r{offset: 12, letter: 4}, "passed")

	h.source.OrderedFrom, h.hidesFailures = -1, true
	f(r{offset: 16, key: 1, previous: 11}, "not_yet")
	f(r{offset: 12}, "passed")

	h.source, h.retries = progressOf(wire.GroupOffset{Offset: 5}), progressOf(wire.GroupOffset{Offset: 2})
	h.hidesFailures = false
	f(r{offset: 6, key: 1, previous: 5}, "not_yet")
	f(r{offset: 4}, "passed")
	f(r{offset: 4, delayed: true}, "retrying")
	f(r{offset: 4, retry: 2}, "retrying, not_yet")
	f(r{offset: 2}, "discarded")
	h.discards.UnknownUntil = 900
	f(r{offset: 4}, "passed_or_discarded")
	f(r{offset: 4, appendTime: 60_000}, "passed")
}
