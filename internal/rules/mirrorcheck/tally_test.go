package mirrorcheck

import (
	"strings"
	"testing"
)

// A right copy must pass however many keys differ, since a fresh one could differ as much.
func TestDecideBeyondTheLimit(t *testing.T) {
	const old, gone = "a=1 b=1 c=1 d=1 e=1 f=1 g=1 ", "- - - - - - - "
	page := func(source, copied string) Page {
		p := Page{SourceEnd: 14}
		p.Compare(logOf(t, source), logOf(t, copied), Cleanup{Compacts: true})
		return p
	}
	f := func(source, copied string, differs bool) {
		t.Helper()
		p, once, tally := page(source, copied), Tally{limit: 2}, Tally{limit: 2}
		if once.Add(p); once.Undecided == 0 {
			t.Fatal("one pass decides all keys")
		}
		for passes := 1; !tally.Decide(p); passes++ {
			if passes > 20 || tally.Next != 0 {
				t.Fatalf("after %d passes the next offset is %d", passes, tally.Next)
			}
		}
		if got := tally.Difference != ""; got != differs {
			t.Errorf("%q against %q: got %+v, want a difference: %v", source, copied, tally.Result, differs)
		}
	}
	f(old+old, gone+old, false)
	f(gone+old, old+old, false)
	for deleted := range strings.FieldsSeq(old) {
		rest := strings.Replace(old, deleted, "-", 1)
		f(gone+rest, old+rest, true)
	}
}
