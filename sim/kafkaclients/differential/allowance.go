package differential

import (
	"fmt"
	"regexp"
	"slices"
	"sync"
)

// An allowance accepts the differences that its regular expressions match. An empty one
// matches anything.
type allowance struct {
	reason string
	// context matches a part of the step and the state, as Difference prints them.
	// field matches a part of the field's path. kafka and ours match whole values.
	context, field, kafka, ours string
	// diverges says that the brokers' states differ afterwards, which ends the sequence.
	diverges bool
	example  string // a script that has the difference
}

var patterns sync.Map // string to *regexp.Regexp

func matches(pattern, text string) bool {
	compiled, ok := patterns.Load(pattern)
	if !ok {
		compiled, _ = patterns.LoadOrStore(pattern, regexp.MustCompile(pattern))
	}
	return compiled.(*regexp.Regexp).MatchString(text)
}

func matchesWhole(pattern, text string) bool {
	return pattern == "" || matches("^(?s:"+pattern+")$", text)
}

func allowanceFor(d Difference) *allowance {
	at := slices.IndexFunc(allowed, func(a allowance) bool {
		return matches(a.field, d.field) && matches(a.context, d.context) && matchesWhole(a.kafka, d.kafka) && matchesWhole(a.ours, d.ours)
	})
	if at < 0 {
		return nil
	}
	return &allowed[at]
}

// Allowances is the number of allowed differences.
func Allowances() int { return len(allowed) }

// CheckAllowance runs the example of the nth allowed difference, and fails if that no longer occurs.
func (c *Comparison) CheckAllowance(n int) error {
	a := &allowed[n]
	q := mustParse(a.example)
	r := c.run(q, fastGrace)
	for i := 0; i < repetitions && (r.unlisted != nil || !r.allowed[a]); i++ {
		r = c.run(q, slowGrace)
	}
	switch {
	case r.unlisted != nil:
		return fmt.Errorf("the example %q has an unlisted difference at %s", a.example, r.unlisted[0])
	case !r.allowed[a]:
		return fmt.Errorf("the example %q no longer has the allowed difference %q", a.example, a.reason)
	}
	return nil
}
