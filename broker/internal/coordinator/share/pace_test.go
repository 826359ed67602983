package share

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

func TestPace(t *testing.T) {
	const lock = 30 * time.Second
	// f fetches again and again for a member whose polls take a fixed time, and some more for each record.
	f := func(leaders int, fixed, each time.Duration, wantLeast, wantLate int) {
		t.Helper()
		var p pace
		late := 0
		for range 100 {
			p.records = p.limit(500, leaders)
			if used := fixed + time.Duration(p.records*leaders)*each; used < lock {
				p.acknowledged(used, lock)
			} else {
				p.timedOut()
				late++
			}
		}
		if p.records < wantLeast || late != wantLate {
			t.Fatalf("it gets %d records, and was late %d times; want at least %d, and %d", p.records, late, wantLeast, wantLate)
		}
	}

	f(1, 0, 35*time.Millisecond, 500, 0)
	f(3, 0, 35*time.Millisecond, 166, 0)
	f(30, 0, time.Microsecond, 500, 0)
	f(1, 20*time.Second, 0, 500, 0)
	f(1, 0, 200*time.Millisecond, 100, 2)
}

func TestFetchAheadIsHalved(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, slices.Repeat([]string{"a=1"}, 300)...)
	f := func(member string, from, to int) {
		t.Helper()
		want := "got"
		for offset := from; offset < to; offset++ {
			want += fmt.Sprintf(" %d:1", offset)
		}
		r.expect(r.send(member, 100), want)
	}

	f("m", 0, 100)
	f("m", 100, 150)
	f("other", 150, 250)
}

func TestFetchEndsIfRecordsWaitForItsMember(t *testing.T) {
	r := newRig(t)
	r.setOrder("key")
	r.Append(r.p, "a=1", "a=2")
	r.expect(r.send("m", 9), "got 0:1")
	own, other := r.send("m", 9), r.send("other", 9)
	r.Advance(minAckWait)
	r.expect(own, "got")
	r.expect(other, "")

	r.send("m", 0, 0)
	r.expect(other, "got 1:1")
	last := r.send("other", 9)
	r.Advance(400 * time.Millisecond)
	r.expect(last, "")
	r.Append(r.p, "a=3")
	r.Advance(110 * time.Millisecond)
	r.expect(last, "got")
}

func (r *rig) appendTogether(records ...string) {
	var writes []repl.Write
	for _, record := range records {
		writes = append(writes, repl.Write{Batch: r.Batch(r.p.ID(), record), Acks: wire.AcksAll, Done: func(_ storage.Appended, err error) { r.Must(err) }})
	}
	r.p.Submit(writes)
	r.Settle()
}

func TestIdleMembersShareSlowWork(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1")
	r.expect(r.send("busy", 9), "got 0:1")
	ahead, first, second := r.send("busy", 9), r.send("first", 9), r.send("second", 9)
	r.appendTogether("b=1", "c=1", "d=1")
	r.expect(first, "got 1:1 2:1")
	r.expect(second, "got 3:1")
	r.expect(ahead, "")

	first, second = r.send("first", 9, 1, 2), r.send("second", 9, 3) // both have proved quick
	r.appendTogether("e=1", "f=1")
	r.expect(first, "got 4:1 5:1")
	r.expect(second, "")
}

func TestPatience(t *testing.T) {
	f := func(emptyAt, now, want time.Duration) {
		t.Helper()
		if got := (&pace{emptyAt: emptyAt}).patience(now); got != want {
			t.Fatalf("after an empty fetch at %v, one at %v waits %v, want %v", emptyAt, now, got, want)
		}
	}
	f(0, time.Hour, maxWait)
	f(time.Second, time.Second+time.Millisecond, maxWait) // it fetches from all leaders at once
	f(time.Second, 1800*time.Millisecond, 50*time.Millisecond)
	f(time.Second, 1010*time.Millisecond, minAway)
}
