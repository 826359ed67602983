package clustersim

import (
	"slices"
	"testing"
	"time"
)

// In a copy without a cut, the first move may be known only from the source.
func TestOnlyTheFirstMoveOfALetterCounts(t *testing.T) {
	move := func(at time.Duration, redriven string) *letterMove {
		m := &letterMove{next: 1, commitAt: at, letters: []letter{{job: job{value: "original"}}}}
		if redriven != "" {
			m.redrives = []redrive{{job: job{value: redriven}}}
		}
		return m
	}
	f := func(first *letterMove, progressCopied bool, wantAt time.Duration, wantCopy string) {
		t.Helper()
		g := &shareGroup{moves: []*letterMove{first}}
		(&shares{groups: []*shareGroup{g}}).allowRepeats()
		if !progressCopied {
			g.noteProgress(0)
		}
		movedAt, copies := firstMoves(slices.Concat(g.sourceDiscards, g.moves, []*letterMove{move(2, "second")}))
		if at, got := movedAt["original"], copies["original"].value; at != wantAt || got != wantCopy {
			t.Errorf("the letter left at %d as %q", at, got)
		}
	}

	const discard = ""
	f(move(1, discard), true, 1, discard)
	f(move(1, discard), false, 1, discard)
	f(move(never, discard), false, 2, "second")
	f(move(1, "first"), true, 1, "first")
	f(move(1, "first"), false, 2, "second")
}
