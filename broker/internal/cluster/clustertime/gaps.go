package clustertime

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/mem"
)

// maxGaps bounds the list. Half of it is for the newest gaps, and half for the longest of the
// rest, so that many restarts cannot displace a jump. Others count as time that has passed.
const maxGaps = 32

// mergeGaps returns the union of gaps up to wall, ascending. A gap beyond wall came from
// a clock that has since been set back. It reorders gaps.
func mergeGaps(gaps []mem.Gap, wall int64) (merged []mem.Gap) {
	slices.SortFunc(gaps, func(a, b mem.Gap) int { return cmp.Compare(a.From, b.From) })
	for _, g := range gaps {
		g.To = min(g.To, wall)
		switch last := len(merged) - 1; {
		case g.From >= g.To:
		case last >= 0 && g.From <= merged[last].To:
			merged[last].To = max(merged[last].To, g.To)
		default:
			merged = append(merged, g)
		}
	}
	for len(merged) > maxGaps {
		older := merged[:len(merged)-maxGaps/2]
		shortest := slices.MinFunc(older, func(a, b mem.Gap) int { return cmp.Compare(a.To-a.From, b.To-b.From) })
		merged = slices.DeleteFunc(merged, func(g mem.Gap) bool { return g == shortest })
	}
	return merged
}
