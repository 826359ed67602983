//go:build mutants

package storage

import (
	"testing"

	"github.com/teralog/teralog/mem"
)

func TestMutants(t *testing.T) {
	mem.Plant("write-back error not recorded")
	defer mem.Plant("")
	if got := falseFlushes(t); len(got) != 3 {
		t.Errorf("the bug shows only beside %v", got)
	}
}

func TestCheckpointMutants(t *testing.T) {
	mem.Plant("merged checkpoint before its names")
	defer mem.Plant("")
	if crashMergedCheckpoints(t) == nil {
		t.Error("no power cut finds it")
	}
}

func TestJournalMutants(t *testing.T) {
	defer mem.Plant("")
	for mutant, scenario := range map[string]string{
		"journal round not synced":            "large batches between small ones",
		"journal replay not synced":           "large batches between small ones",
		"journal retired before its segments": "full journal",
		"journal takes a new segment":         "roll",
		"journal replayed over a changed log": "truncation",
		"journal replayed over a fence":       "truncation in place",
		"fence outlives its journal":          "start after a fence",
		"journal keeps deleted records":       "purge",
	} {
		mem.Plant(mutant)
		if crashJournal(t, MaxLevel, journalScenarios[scenario]) == nil {
			t.Errorf("scenario %q does not find %q", scenario, mutant)
		}
	}
	mem.Plant("journal damage ignored")
	if _, trusted := damageJournal(t, removeJournal); !trusted {
		t.Error("the mutant that ignores damage has no effect")
	}
}
