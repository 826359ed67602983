package repl

import (
	"testing"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// TestAudience: readers who are served one after the other are counted, however fast the log
// grows meanwhile, and forgotten when they have left.
func TestAudience(t *testing.T) {
	for _, readers := range []int{1, 2, 63, 1000} {
		for _, every := range []int{1, 7, readers} { // answers between two appends
			var a Audience
			end, answers := wire.Offset(1), 0
			at := make([]wire.Offset, readers)
			rounds := func(n int, at []wire.Offset) {
				for range n {
					for i := range at {
						if answers++; answers%every == 0 || at[i] == end {
							end++
						}
						a.Served(at[i], end)
						at[i] = end
					}
				}
			}
			rounds(3, at)
			if got := a.Size(); got > readers || got*100 < readers*99 {
				t.Errorf("%d readers, an append each %d answers: counted %d", readers, every, got)
			}
			rounds(3, at[:1])
			if got := a.Size(); got != 1 {
				t.Errorf("%d readers, an append each %d answers: counted %d when one was left", readers, every, got)
			}
		}
	}
}

func TestConfirmLost(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	for replicas, want := range map[int]bool{1: true, 3: false} {
		lost := false
		c.nodes[1].p.ConfirmLost(storage.CorruptRange{To: 1}, c.state.Replicas[:replicas], func(storage.CorruptRange) { lost = true })
		c.run(0)
		c.want("lost", lost, want)
	}
}
