package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestJSON expects one object and nothing else on standard output, also when the run fails.
func TestJSON(t *testing.T) {
	s := simulation{name: "raft",
		run: func(seed uint64, trace io.Writer) Report {
			if trace != nil {
				fmt.Fprintln(trace, "an event")
			}
			return Report{Seed: seed, Steps: 2, Violation: map[uint64]string{9: "two leaders"}[seed]}
		},
		play: func(_ string, trace io.Writer) error {
			fmt.Fprintln(trace, "an event")
			return errors.New("no leader")
		}}
	f := func(args string, events int, verdict, trace string) {
		t.Helper()
		var out, notes strings.Builder
		var got summary
		err := s.command(t.Context(), strings.Fields(args+" -o json"), &out, &notes)
		if json.Unmarshal([]byte(out.String()), &got) != nil || got.Events != events || got.Verdict != verdict ||
			(err == nil) != (verdict == "nothing wrong") || (got.Failure != nil) != (got.Seed == 9) || notes.String() != trace {
			t.Errorf("%s: %v\n%s%s", args, err, &out, &notes)
		}
	}
	f("-seeds 5", 10, "nothing wrong", "")
	f("-seed 9", 2, "seed 9: two leaders", "")
	f("-seed 9 -trace", 2, "seed 9: two leaders", "an event\n")
	f("-scenario file", 0, "no leader", "an event\n")

	for _, command := range []string{"one", "cluster", "raft", "kill", "torture", "site-loss", "soak"} {
		err := Run(t.Context(), []string{command, "-o", "xml"}, nil, io.Discard, io.Discard)
		if coded, ok := err.(interface{ ExitCode() int }); !ok || coded.ExitCode() != 2 || !strings.Contains(err.Error(), "table, json") {
			t.Errorf("%s -o xml: %v", command, err)
		}
	}
}

// TestMany runs simulations that do not do as they should: seeds that fail, runs
// that are not the same twice, and something rare that does not happen any more.
// Each ends the command with an error, and whoever reads it can run it again.
func TestMany(t *testing.T) {
	clean := func(seed uint64) Report {
		return Report{Seed: seed, Hash: seed, Steps: 1, Seen: map[string]int{"event": 1}}
	}
	f := func(run func(seed uint64) Report, rare string, seeds int, wantErr string, wantOut ...string) {
		t.Helper()
		s := simulation{name: "raft", rare: []string{rare}, run: func(seed uint64, _ io.Writer) Report { return run(seed) },
			smaller: func(seed uint64) fmt.Stringer { return time.Duration(seed) }}
		var out strings.Builder
		err := s.command(t.Context(), []string{"-seed", "1", "-seeds", fmt.Sprint(seeds)}, &out, io.Discard)
		if got := fmt.Sprint(err); err == nil && wantErr != "" || !strings.Contains(got, wantErr) || wantErr == "" && err != nil {
			t.Errorf("%d seeds end with %q, want %q", seeds, got, wantErr)
		}
		for _, want := range wantOut {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%q is not in\n%s", want, out.String())
			}
		}
	}

	f(clean, "event", 2500, "", "2500 seeds from 1: no violation, 2500 events", "2500 seeds: event")
	f(clean, "lost chunk", 1999, "") // too few to tell
	f(clean, "lost chunk", 2000, `"lost chunk" never happened`)
	bad := func(seed uint64) Report {
		r := clean(seed)
		if seed == 700 || seed == 702 {
			r.Violation, r.Last = "OneVote: 1 votes twice\nmore", "the last events\n"
		}
		return r
	}
	f(bad, "event", 2500, "seed 700: OneVote: 1 votes twice",
		"the last events", "teralog sim raft -seed 700 -trace", "teralog sim raft -scenario FILE", "700ns")
	var runs atomic.Uint64
	other := func(seed uint64) Report { r := clean(seed); r.Hash = runs.Add(1); return r }
	f(other, "event", 1, "two runs differ")    // the first
	f(other, "event", 3000, "two runs differ") // and one in a hundred, whichever of them
	once := func(seed uint64) Report {         // only seeds 101, 201, ... are run again
		r := clean(seed)
		if seed == 301 {
			r.Hash = runs.Add(1) << 20
		}
		return r
	}
	f(once, "event", 400, "seed 301: two runs differ")
}
