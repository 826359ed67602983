package compare

import "slices"

// A Verdict says how B differs from A.
type Verdict string

// The verdicts.
const (
	Better    Verdict = "better"
	Worse     Verdict = "worse"
	Unchanged Verdict = "within the spread"
	TooFew    Verdict = "too few samples"
	OnlyA     Verdict = "only in A"
	OnlyB     Verdict = "only in B"
)

// MinSamples is how many samples each side needs for a verdict. By chance alone,
// the ranges of two samples are disjoint one time in three, and those of three one in ten.
const MinSamples = 3

// A Change is one figure in both sets.
type Change struct {
	Name    string    `json:"name"`
	Unit    string    `json:"unit"`
	A       []float64 `json:"a"`
	B       []float64 `json:"b"`
	Verdict Verdict   `json:"verdict"`
}

// Changes pairs the figures of a and b by name and unit.
func Changes(a, b *Results) (changes []Change) {
	for _, f := range a.figures {
		c := Change{Name: f.name, Unit: f.unit, A: f.samples, Verdict: OnlyA}
		if g := b.byKey[f.key]; g != nil {
			c.B, c.Verdict = g.samples, judge(f.samples, g.samples, f.higher || g.higher)
		}
		changes = append(changes, c)
	}
	for _, g := range b.figures {
		if a.byKey[g.key] == nil {
			changes = append(changes, Change{Name: g.name, Unit: g.unit, B: g.samples, Verdict: OnlyB})
		}
	}
	return changes
}

func judge(a, b []float64, higherIsBetter bool) Verdict {
	rose, fell := slices.Min(b) > slices.Max(a), slices.Max(b) < slices.Min(a)
	switch {
	case min(len(a), len(b)) < MinSamples:
		return TooFew
	case !rose && !fell:
		return Unchanged
	case rose == higherIsBetter:
		return Better
	}
	return Worse
}

// Notes returns the reasons to read a comparison with care.
func Notes(a, b *Results) (notes []string) {
	if a.machine != b.machine {
		notes = append(notes, "A and B come from different machines.")
	}
	for workload, load := range a.loads {
		if other, ok := b.loads[workload]; ok && other != load {
			notes = append(notes, "A and B ran different loads.")
			break
		}
	}
	if a.bySecond || b.bySecond {
		notes = append(notes, "The seconds of a single run serve as samples; separate runs usually vary more.")
	}
	return notes
}
