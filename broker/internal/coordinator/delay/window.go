package delay

import (
	"math/bits"
	"slices"
)

// Each level's windows are 1<<levelBits times as long as those below.
const levelBits = 3

// A window is a slot of a hierarchical timing wheel. A page belongs to the lowest level whose windows are
// longer than its range of due times, and there to the window in which it begins. So it ends in that or the next.
type window struct {
	level  int
	number int64
}

func windowOf(first, last int64) window {
	level := (bits.Len64(uint64(last-first)) + levelBits - 1) / levelBits
	return window{level, first >> (level * levelBits)}
}

// windows finds a target's pending pages by due time.
type windows map[window][]*page

func (all windows) add(p *page) {
	p.window = windowOf(p.head.due, p.last.due)
	p.inWindow = int32(len(all[p.window]))
	all[p.window] = append(all[p.window], p)
}

func (all windows) remove(p *page) {
	pages := all[p.window]
	last := len(pages) - 1
	pages[p.inWindow], pages[last].inWindow = pages[last], p.inWindow
	all[p.window] = slices.Delete(pages, last, last+1)
	if last == 0 {
		delete(all, p.window)
	}
}

// candidates returns the pages in which a record could be pending.
func (all windows) candidates(r rank) (pages []*page) {
	for level := 0; level*levelBits < 64+levelBits; level++ {
		for back := range int64(2) {
			for _, p := range all[window{level, r.due>>(level*levelBits) - back}] {
				if p.mayHold(r) {
					pages = append(pages, p)
				}
			}
		}
	}
	return pages
}
