package fetch

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

// A source that was promoted has the markers of its own fork. A copy that is loaded
// while it ends with one must not count it into a later fork.
func TestCopiedForkMarkerIsNotAnInterruptedFork(t *testing.T) {
	p := new(partition)
	p.ID.Topic = 2000
	marker := wire.Marker{Producer: wire.FirstTxnProducer, Number: -2}.Batch(p.ID, 1)
	marker.Stamp(9, 1, 1, false)
	if p.resume(10, marker, wire.UUID{1}); p.aborts != 2 {
		t.Fatalf("%d markers are counted, want 2", p.aborts)
	}
	_, next, err := p.follow(&wire.FetchResult{End: 10, Data: slices.Clone(marker)}, p.ID, 1)
	if err != nil {
		t.Fatal(err)
	}
	if (fetched{partition: p, next: next}).advance(); p.aborts != 0 {
		t.Fatalf("the fork would leave out %d offsets that the source has", p.aborts)
	}
}
