package share

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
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
	settings, order := group.SettingsOf(r.Node.Image(), "g"), "key"
	r.Must(settings.Set("share.order", &order))
	op, err := settings.Store("g")
	r.Must(err)
	r.Must(r.Submit(coord.Put{Ops: []coord.Op{op}}))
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
