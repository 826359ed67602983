package delay

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// Pages that are due soon are not merged, so an outage of the target leaves one per request.
func TestBacklogOfTinyPages(t *testing.T) {
	const n = 2*maxSources + 100
	r := newRig(t)
	target := &r.targets[0]
	target.refuse = wire.CodeOffline
	for range n {
		r.add(0, "", 0)
	}
	r.Advance(time.Second)
	r.Elect()
	target.refuse = nil
	r.Advance(time.Second)
	if len(target.records) != n {
		t.Fatalf("%d of %d records were delivered", len(target.records), n)
	}
	if last := target.last.Count(); last > maxSources {
		t.Fatalf("one intent took %d pages", last)
	}
}
