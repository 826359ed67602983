package audit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane"
)

// anyPartition holds the offsets of the partitions that a rangeSet has no space for.
const anyPartition = -1

// A rangeSet holds offset ranges in order of partition and offset. No two of them touch.
type rangeSet []dataplane.OffsetRange

// add includes r, and reports whether it had to include other offsets too. Unless mayGrow
// is set, the set gains no range other than the one of anyPartition.
func (s *rangeSet) add(r dataplane.OffsetRange, mayGrow bool) (widened bool) {
	all := *s
	// The ranges from i up to j touch r.
	i, _ := slices.BinarySearchFunc(all, r, func(x, r dataplane.OffsetRange) int {
		return cmp.Or(cmp.Compare(x.Partition, r.Partition), cmp.Compare(x.Last+1, r.First))
	})
	inPartition := func(n int) bool { return 0 <= n && n < len(all) && all[n].Partition == r.Partition }
	j := i
	for inPartition(j) && all[j].First <= r.Last+1 {
		j++
	}
	if i == j && !mayGrow {
		widened = true
		switch before, after := inPartition(i-1), inPartition(i); {
		case before && (!after || r.First-all[i-1].Last <= all[i].First-r.Last):
			i--
		case after:
			j++
		case r.Partition != anyPartition:
			r.Partition = anyPartition
			s.add(r, false)
			return true
		}
	}
	if i < j {
		r.First, r.Last = min(r.First, all[i].First), max(r.Last, all[j-1].Last)
	}
	*s = slices.Replace(all, i, j, r)
	return widened
}

// String returns the form that wire.AuditRecord.Covers reads.
func (s rangeSet) String() string {
	var text []byte
	for i, r := range s {
		switch {
		case i > 0 && r.Partition == s[i-1].Partition:
			text = append(text, ',')
		case r.Partition == anyPartition:
			text = append(text, " *:"...)
		default:
			text = fmt.Appendf(text, " %d:", r.Partition)
		}
		if text = fmt.Appendf(text, "%d", r.First); r.Last > r.First {
			text = fmt.Appendf(text, "-%d", r.Last)
		}
	}
	return string(text[min(1, len(text)):])
}
