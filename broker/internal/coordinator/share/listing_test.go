package share

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/coord"
)

func TestUnlistedQueueIsServedAndReported(t *testing.T) {
	r := newStrictRig(t)
	id := r.p.ID().Topic
	for n := range 64 {
		r.Must(r.Submit(coord.ListQueue{ID: id, Group: fmt.Sprint(n)}))
	}
	f := func(wantListed bool) {
		t.Helper()
		for range 6 {
			r.expectFetch("got")
		}
		listed, report := slices.Contains(r.Node.Image().TopicByID(id).Queues(), "g"), r.s.machines["g"].status.Load().unlisted
		if listed != wantListed || strings.Contains(report, "64 queues") == wantListed {
			t.Fatalf("listed: %t; health has %q", listed, report)
		}
	}
	r.Append(r.p, "b=paid")
	r.expectFetch("got 2:1")
	f(false)
	r.Must(r.Submit(coord.ListQueue{ID: id, Group: "0", Remove: true}))
	f(true)
}
