package group

import (
	"math"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// A race is a consumer and a producer in one partition, in steps of a second.
type race struct {
	*testing.T
	p                     *progress
	second, commitEvery   int
	offset, position, end wire.Offset
	members               bool
}

func newRace(t *testing.T, lag wire.Offset, commitEvery int) *race {
	r := &race{T: t, p: newProgress(0, lag, 0), end: lag, commitEvery: commitEvery, members: true}
	r.p.sampled(r.lag(), 0)
	return r
}

func (r *race) now() time.Duration { return time.Duration(r.second) * time.Second }

func (r *race) lag() wire.PartitionLag {
	return wire.PartitionLag{End: r.end, Lag: wire.Lag{Records: int64(r.end - r.offset)}}
}

// run also checks the estimate at the end, to within 5 %.
func (r *race) run(seconds int, consumed, produced wire.Offset, want wire.CatchUpState) {
	r.Helper()
	for range seconds {
		r.second++
		r.position = min(r.position+consumed, r.end)
		r.end += produced
		if r.second%r.commitEvery == 0 {
			r.offset = r.position
			r.p.committed(r.offset, r.members, r.now())
		}
		if r.second%5 == 0 {
			r.p.sampled(r.lag(), r.now())
		}
	}
	var millis float64
	if want == wire.CatchUpGaining {
		millis = 1000 * float64(r.end-r.position) / float64(consumed-produced)
	}
	if got := r.p.estimate(r.lag(), r.members, r.now()); got.State != want || math.Abs(float64(got.Millis)-millis) > millis/20 {
		r.Fatalf("second %d, commits every %d s: got %v, want %v in %.0f ms", r.second, r.commitEvery, got, want, millis)
	}
}

func TestCatchUpHoldsBetweenCommits(t *testing.T) {
	f := func(lag, consumed, produced wire.Offset, want wire.CatchUpState) {
		t.Helper()
		for _, every := range []int{1, 5, 7, 60, 600} {
			r := newRace(t, lag, every)
			r.run(4*every+10, consumed, produced, want)
			for range 1300 {
				r.run(1, consumed, produced, want)
			}
		}
	}
	f(3e6, 1000, 400, wire.CatchUpGaining)
	f(1e6, 1000, 1000, wire.CatchUpNotGaining)
	f(1e6, 500, 1000, wire.CatchUpNotGaining)
	f(0, 5000, 1000, wire.CatchUpKeepingUp)
	f(100, 1000, 0, wire.CatchUpDone)
}

func TestCatchUpStartsOver(t *testing.T) {
	for _, seek := range []wire.Offset{-50_000, 500_000} {
		r := newRace(t, 1e6, 1)
		r.run(3, 1000, 400, wire.CatchUpUnknown)
		r.run(100, 1000, 400, wire.CatchUpGaining)
		r.position += seek
		r.run(2, 1000, 400, wire.CatchUpUnknown)
		r.run(10, 1000, 400, wire.CatchUpGaining)

		r.run(31, 0, 400, wire.CatchUpStalled)
		r.run(10, 2000, 400, wire.CatchUpGaining)
		r.run(60, 800, 400, wire.CatchUpGaining)
		r.members = false
		r.run(1, 0, 400, wire.CatchUpNoMembers)
		r.run(1, 1000, 400, wire.CatchUpNoMembers) // `group seek`
		r.run(10, 1000, 400, wire.CatchUpGaining)  // a consumer that assigns its partitions
	}
}

func TestCatchUpAfterABurst(t *testing.T) {
	r := newRace(t, 0, 1)
	r.run(3600, 1000, 0, wire.CatchUpDone)
	r.run(1, 1000, 1, wire.CatchUpKeepingUp)
	r.run(1, 1000, 1e6, wire.CatchUpUnknown)
	r.run(15, 1000, 0, wire.CatchUpGaining)
}

func TestSlowestPartitionDecides(t *testing.T) {
	var d wire.GroupDescription
	for _, c := range []wire.CatchUp{
		{State: wire.CatchUpDone}, {State: wire.CatchUpGaining, Millis: 1}, {State: wire.CatchUpGaining, Millis: 2},
		{State: wire.CatchUpUnknown}, {State: wire.CatchUpNotGaining}, {State: wire.CatchUpStalled},
	} {
		d.Partitions = append(d.Partitions, wire.GroupPartition{CatchUp: c})
		equal(t, "the slowest", d.Slowest().CatchUp, c)
	}
}
