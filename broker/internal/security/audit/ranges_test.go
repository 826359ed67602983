package audit

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/wire"
)

func offsets(partition int32, first, last wire.Offset) dataplane.OffsetRange {
	return dataplane.OffsetRange{Partition: partition, First: first, Last: last}
}

func TestRangeSet(t *testing.T) {
	f := func(limit int, want string, wantWidened bool, ranges ...dataplane.OffsetRange) {
		t.Helper()
		var s rangeSet
		widened := false
		for _, r := range ranges {
			widened = s.add(r, len(s) < limit) || widened
		}
		if s.String() != want || widened != wantWidened {
			t.Errorf("got %q, widened %t; want %q, %t", s, widened, want, wantWidened)
		}
	}

	f(9, "0:0-19", false, offsets(0, 0, 9), offsets(0, 10, 19))
	f(9, "0:1,5 2:0-3", false, offsets(2, 0, 3), offsets(0, 5, 5), offsets(0, 1, 1))
	f(2, "0:0-9", false, offsets(0, 0, 2), offsets(0, 7, 9), offsets(0, 3, 6))
	f(2, "0:0,90-100", true, offsets(0, 0, 0), offsets(0, 100, 100), offsets(0, 90, 90)) // the nearer one widens
	f(1, "*:3-8 0:0", true, offsets(0, 0, 0), offsets(1, 3, 3), offsets(2, 8, 8))
}

// Whatever its limit, a set covers all that was added, and more only if it says so.
func TestRangeSetOmitsNothing(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var s rangeSet
		var added [3][70]bool
		limit, widened := 1+random.IntN(20), false
		for range 20 {
			p, first := random.Int32N(3), wire.Offset(random.IntN(64))
			r := offsets(p, first, first+wire.Offset(random.IntN(5)))
			widened = s.add(r, len(s) < limit) || widened
			for o := r.First; o <= r.Last; o++ {
				added[p][o] = true
			}
		}
		r := wire.AuditRecord{Offsets: s.String()}
		for p := range added {
			for o, want := range added[p] {
				if got := r.Covers(int32(p), wire.Offset(o)); want && !got || got && !want && !widened || len(s) > limit+1 {
					t.Fatalf("seed %d: %q, limited to %d: covers %d:%d is %t, want %t", seed, s, limit, p, o, got, want)
				}
			}
		}
	}
}

func TestScatteredReadsStayBounded(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	const reads, base = 2 * maxRanges, 1 << 60 // the longest offsets must fit the metadata
	for n := range wire.Offset(reads) {
		r := offsets(int32(n%2), base+10*n, base+10*n+1)
		trail.Access(ann, dataplane.Access{Op: wire.OpRead, Topic: "t", Ranges: []dataplane.OffsetRange{r}})
	}
	if trail.recorder.ranges != maxRanges {
		t.Errorf("the recorder holds %d ranges, want %d", trail.recorder.ranges, maxRanges)
	}
	all := stored(h, trail)
	if len(all) != maxRanges/rangesPerRecord || all[0].Count != reads || !all[0].Widened {
		t.Fatalf("got %d records, of which the first counts %d reads", len(all), all[0].Count)
	}
	for n := wire.Offset(0); n < reads; n += 97 {
		if !slices.ContainsFunc(all, func(r wire.AuditRecord) bool { return r.Covers(int32(n%2), base+10*n) }) {
			t.Fatalf("read %d is missing", n)
		}
	}
}
