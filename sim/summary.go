package sim

import (
	"fmt"
	"io"
	"maps"
	"slices"
)

// A summary is the outcome of `teralog sim one`, `cluster` or `raft`.
type summary struct {
	Simulation string         `json:"simulation"`
	Seed       uint64         `json:"seed"`  // the first
	Seeds      uint64         `json:"seeds"` // that ran; 0 for a scenario
	Events     int            `json:"events"`
	Hash       uint64         `json:"hash,string"` // the sum of the runs' hashes
	Seconds    float64        `json:"seconds"`
	Seen       map[string]int `json:"seen"` // in how many seeds each situation arose
	Failure    *seedFailure   `json:"failure,omitempty"`
	Verdict    string         `json:"verdict"`
}

// A seedFailure describes the lowest seed that failed.
type seedFailure struct {
	Seed      uint64 `json:"seed"`
	Violation string `json:"violation"`
	Last      string `json:"last_events"`
	Replay    string `json:"replay"`             // a command
	Scenario  string `json:"scenario,omitempty"` // minimized
}

func (s *summary) add(r Report) {
	s.Seeds++
	s.Hash += r.Hash
	s.Events += r.Steps
	for what, times := range r.Seen {
		s.Seen[what] += min(times, 1)
	}
	if r.Violation != "" && (s.Failure == nil || r.Seed < s.Failure.Seed) {
		s.Failure = &seedFailure{Seed: r.Seed, Violation: r.Violation, Last: r.Last,
			Replay: fmt.Sprintf("teralog sim %s -seed %d -trace", s.Simulation, r.Seed)}
	}
}

func (s *summary) print(out io.Writer) {
	if f := s.Failure; f != nil {
		fmt.Fprintf(out, "%s\nseed %d: %s\nrun it again: %s\n", f.Last, f.Seed, f.Violation, f.Replay)
		if f.Scenario != "" {
			fmt.Fprintf(out, "it fails in the same way in this scenario (teralog sim %s -scenario FILE):\n%s", s.Simulation, f.Scenario)
		}
		return
	}
	fmt.Fprintf(out, "%d seeds from %d: no violation, %d events, %.0f seeds a minute, hash %016x\n", s.Seeds, s.Seed, s.Events, 60*float64(s.Seeds)/s.Seconds, s.Hash)
	for _, what := range slices.Sorted(maps.Keys(s.Seen)) {
		fmt.Fprintf(out, "  %6d seeds: %s\n", s.Seen[what], what)
	}
}
