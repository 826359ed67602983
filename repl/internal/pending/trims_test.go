package pending

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestTrims(t *testing.T) {
	var q Trims
	results := map[wire.Code]int{}
	for i := range wire.Offset(maxTrims + 1) {
		q.Add(Trim{Before: maxTrims - i, Done: func(_ wire.Offset, err error) { results[wire.CodeOf(err)]++ }})
	}
	want(t, "completed below all", q.Complete(0), false)
	want(t, "completed", q.Complete(10), true)
	q.Fail(wire.CodeTimeout)
	want(t, "results", results, map[wire.Code]int{wire.CodeBusy: 1, wire.CodeOK: 10, wire.CodeTimeout: maxTrims - 10})
}
