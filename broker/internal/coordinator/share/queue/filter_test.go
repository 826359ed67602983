package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

func (r *rig) setFilter(setting string) {
	r.Helper()
	var err error
	if r.rules.Filter, err = recordfilter.ParseQueueFilter(setting); err != nil {
		r.Fatal(err)
	}
	r.q.SetRules(r.rules)
}

func TestFilteredRecordsTakeNoLockAndBlockNoKey(t *testing.T) {
	r := newRig(t, byKey)
	r.setFilter("header.t=2")
	r.append(slices.Repeat([]string{"a"}, 7)...)
	r.expect(member(1), 9, "2")
	if r.q.Len() != 2 || r.q.Counts.Filtered != 5 {
		t.Fatalf("%d records are tracked, and %d filtered", r.q.Len(), r.q.Counts.Filtered)
	}
	r.ack(member(1), Accept, 2, 2)
	r.expect(member(1), 9, "5")
	r.ack(member(1), Accept, 5, 5)
	if s := r.stored(); s.Start() != 7 {
		t.Fatalf("the state is %+v", s)
	}
}

func TestNewFilterSparesWhatWasHandedOut(t *testing.T) {
	for _, failOver := range []bool{false, true} {
		r := newRig(t, byKey)
		r.append("a", "b", "a", "a", "a", "a", "a", "b", "a", "c")
		r.expect(member(1), 9, "0 1 9")
		r.ack(member(1), Release, 0, 0)
		r.ack(member(1), GiveBack, 9, 9)
		r.setFilter("header.t=2")
		if failOver {
			r.failOver()
		}
		r.expect(member(2), 9, "0:2 9")
		r.ack(member(2), Accept, 9, 9)
		r.pass(time.Minute)
		r.expect(member(2), 9, "0:3") // a last delivery goes alone
		r.expect(member(2), 9, "1:2")
		r.ack(member(2), Accept, 0, 1)
		for _, offset := range []wire.Offset{2, 5, 8} {
			r.expect(member(2), 9, fmt.Sprint(offset))
			r.ack(member(2), Accept, offset, offset)
		}
		r.expect(member(2), 9, "")
	}
}

// A search for parked records passes over one under a filter, and the key is parked again. Without the filter
// that record is found, and must not take the place of another.
func TestParkedKeyIsNotCountedTooLow(t *testing.T) {
	r := newRig(t, func(r *Rules) { r.ByKey, r.MaxRecords = true, 2000 })
	keys := make([]string, 16)
	for _, offset := range []int{0, 3, 6, 7, 9, 12, 15} {
		keys[offset] = "a"
	}
	r.append(keys...)
	for _, p := range r.take(member(1), 99)[1:] {
		r.ack(member(1), Accept, p.Label(), p.Label())
	}
	all := func(uint64) bool { return true }
	r.q.parkBlocked(all)
	r.setFilter("header.t=0")
	r.ack(member(1), Accept, 0, 0)
	r.expect(member(1), 9, "3")
	r.q.parkBlocked(all)
	r.setFilter("none")
	r.ack(member(1), Accept, 3, 3)
	for _, offset := range []wire.Offset{6, 7, 9, 12, 15} {
		r.expect(member(1), 9, fmt.Sprint(offset))
		r.ack(member(1), Accept, offset, offset)
	}
}

// However the filter changes among parked keys and failovers, a first delivery matches the current one and
// keeps its key's order. A record that was handed out, or that every filter passes, is accepted in the end.
func TestRandomFilters(t *testing.T) {
	filters, parked := []string{"none", "header.t=0", "header.t=0,1", "header.t=0,2"}, 0
	for seed := range uint64(40) {
		random, filter := rand.New(rand.NewPCG(seed, 0)), filters[1]
		r := newRig(t, func(r *Rules) {
			r.ByKey, r.MaxRecords, r.MaxParked, r.MaxDeliveries, r.Backoff = true, 12, 20, 0, []time.Duration{time.Second}
		})
		r.setFilter(filter)
		keys := make([]string, 300)
		for i := range keys {
			keys[i] = fmt.Sprint(random.IntN(2 + int(seed%20)))
		}
		r.append(keys...)
		unfinished, accepted, last := map[string]wire.Offset{}, map[wire.Offset]bool{}, map[string]wire.Offset{}
		restored := map[wire.Offset]bool{} // a new leader cannot tell whether these were given back
		work := func(releases int) (worked bool) {
			for _, p := range r.take(member(1), 1+random.IntN(4)) {
				offset, key := p.Label(), keys[p.Label()]
				before, isRetry := unfinished[key]
				previous, known := last[key]
				matches := restored[offset] || filter == "none" || strings.Contains(filter, fmt.Sprint(offset%3))
				if isRetry && before != offset || !isRetry && (!matches || known && previous >= offset) {
					t.Fatalf("seed %d: got offset %d after %d, with the filter %q", seed, offset, previous, filter)
				}
				if last[key], worked = offset, true; random.IntN(10) < releases {
					unfinished[key] = offset
					r.ack(member(1), Release, offset, offset)
				} else {
					delete(unfinished, key)
					accepted[offset] = true
					r.ack(member(1), Accept, offset, offset)
				}
			}
			return worked
		}
		for range 200 {
			work(5)
			r.pass(300 * time.Millisecond)
			parked += r.q.Parked()
			switch random.IntN(20) {
			case 0:
				r.failOver()
				for _, tracked := range r.q.window.records {
					restored[tracked.offset] = true
				}
			case 1, 2:
				filter = filters[random.IntN(len(filters))]
				r.setFilter(filter)
			}
		}
		for r.pass(time.Minute); work(0); r.pass(time.Minute) {
		}
		for offset := wire.Offset(0); int(offset) < len(keys); offset += 3 {
			if s := r.stored(); !accepted[offset] || len(unfinished) > 0 || int(s.Start()) != len(keys) {
				t.Fatalf("seed %d: offset %d is accepted: %v; %v are unfinished, and the state is %+v", seed, offset, accepted[offset], unfinished, s)
			}
		}
	}
	if parked == 0 {
		t.Fatal("no key was ever parked")
	}
}
