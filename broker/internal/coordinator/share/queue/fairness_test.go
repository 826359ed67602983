package queue

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestOneBadRecordMakesOneDeadLetter(t *testing.T) {
	for _, limit := range []int16{2, 3, 5, 10} {
		r := newRig(t, func(r *Rules) { r.MaxDeliveries, r.MaxRecords = limit, 2000 })
		r.append(numbered("", 200)...)
		for picks := r.take(member(1), 500); len(picks) > 0; picks = r.take(member(1), 500) {
			ackType := Accept
			if slices.ContainsFunc(picks, func(p Pick) bool { return p.Label() == 77 }) {
				ackType = Release
			}
			for _, p := range picks {
				r.ack(member(1), ackType, p.Label(), p.Label())
			}
		}
		if r.q.Counts.Accepted != 199 || r.q.Dead() != 1 {
			t.Fatalf("with %d deliveries: %d accepted and %d dead", limit, r.q.Counts.Accepted, r.q.Dead())
		}
	}
}

func TestSlowKeysKeepNoMemberIdle(t *testing.T) {
	for _, busy := range []int{5, 20} {
		r := newRig(t, byKey)
		r.append(append(slices.Repeat(numbered("busy", busy), 200), "other")...)
		for range busy {
			r.take(member(1), 1)
		}
		r.expect(member(2), 1, "")
		r.pass(slowAfter)
		r.expect(member(2), 1, fmt.Sprint(busy*200))
	}
}

// One member takes a record at a time, from more failing keys than the window holds.
func TestFailingKeysStarveNoOtherNorEachOther(t *testing.T) {
	const failing, good = 300, 200
	for _, backoff := range []time.Duration{0, time.Second, 40 * time.Second} {
		r := newRig(t, func(r *Rules) {
			strict(r)
			r.Backoff = []time.Duration{backoff}
		})
		r.append(slices.Concat(numbered("bad", failing), numbered("bad", failing), numbered("good", good))...)
		deliveries, due, accepted := make([]int16, failing), make([]time.Duration, failing), 0
		for step := range 8000 {
			for _, p := range r.take(member(1), 1) {
				offset := p.Label()
				if offset >= 2*failing {
					r.ack(member(1), Accept, offset, offset)
					accepted++
					continue
				}
				if offset >= failing || p.Deliveries != deliveries[offset]+1 || r.now.Mono < due[offset] {
					t.Fatalf("back-off %v: delivery %d of offset %d is out of turn", backoff, p.Deliveries, offset)
				}
				r.ack(member(1), Release, offset, offset)
				deliveries[offset], due[offset] = p.Deliveries, r.now.Mono+backoff
			}
			r.read() // as the broker does after every fetch
			r.pass(50 * time.Millisecond)
			if step%2500 == 0 {
				r.now.Wall += time.Hour.Milliseconds() // a step of the clock
				r.failOver()
			}
		}
		if accepted != good || slices.Min(deliveries) < 2*persistentAfter-1 {
			t.Fatalf("back-off %v: %d of %d accepted, and the others had %d to %d deliveries", backoff, accepted, good, slices.Min(deliveries), slices.Max(deliveries))
		}
	}
}

func TestLongSearchHoldsUpNoOtherKey(t *testing.T) {
	r := newRig(t, strict)
	r.append("sparse", "near")
	r.drain(Reject, func() {})
	r.append(slices.Concat([]string{"sparse"}, numbered("", 5000), []string{"sparse", "sparse", "near"})...)
	r.drain(Accept, func() {})
	r.discardBelow(1)
	r.expect(member(1), 9, "2")
	r.ack(member(1), Accept, 2, 2)
	r.discardBelow(2)
	r.reads = 0
	r.expect(member(1), 9, "5005")
	if r.reads > 3 {
		t.Fatalf("it took %d reads", r.reads)
	}
}
