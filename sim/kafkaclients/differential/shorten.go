package differential

import (
	"maps"
	"regexp"
	"slices"
)

// Shorten returns a shorter and plainer sequence whose last step still has the
// difference d, which Check has found in q, and the differences of that step.
func (c *Comparison) Shorten(q Sequence, d Difference) (Sequence, []Difference) {
	found := []Difference{d}
	shortest := shorten(q[:d.index+1], func(candidate Sequence) bool {
		r := c.run(candidate, fastGrace)
		same := r.steps == len(candidate) && slices.ContainsFunc(r.unlisted, func(e Difference) bool {
			return e.field == d.field && (e.kafka == d.kafka && e.ours == d.ours || !isCode(d.kafka))
		})
		if same {
			found = r.unlisted
		}
		return same
	})
	return shortest, found
}

var isCode = regexp.MustCompile(`^[A-Z_]+$`).MatchString

// shorten removes runs of steps, then arguments, for as long as q fails.
func shorten(q Sequence, fails func(Sequence) bool) Sequence {
	try := func(candidate Sequence) bool {
		if !fails(candidate) {
			return false
		}
		q = candidate
		return true
	}
	for size := len(q) / 2; size > 0; size /= 2 {
		for end := len(q) - 1; end > 0; end -= size {
			try(slices.Concat(q[:max(end-size, 0)], q[end:]))
		}
	}
	for i := range q {
		replace := func(s step) bool { return try(slices.Concat(q[:i], Sequence{s}, q[i+1:])) }
		if len(q[i].args) > 1 && replace(step{q[i].action, q[i].version, nil}) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(q[i].args)) {
			plainer := q[i]
			plainer.args = maps.Clone(plainer.args)
			delete(plainer.args, name)
			replace(plainer)
		}
	}
	return q
}
