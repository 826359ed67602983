package delay

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func unfenced() error { return nil }

// cut returns the spans of the rig's only target, and their pages.
func (r *rig) cut() (spans []Span, ids []PageID, pages [][]byte) {
	r.t.Helper()
	target := wire.PartitionID{Topic: 2000}
	r.expect(wire.CodeOK, func(done func(error)) {
		taken := func(s Snapshot, _ error) { spans = s.Targets[0].Spans }
		r.c.Snapshot(r.c.Shard(target), wire.UUID{1}, time.Millisecond, func(id wire.TopicID) bool { return id == 2000 }, nil, taken, done)
	})
	for _, s := range spans {
		ids = append(ids, PageID{target, int64(s.Page)})
		r.expect(wire.CodeOK, func(done func(error)) {
			r.c.ReadPages(ids[len(ids)-1:], func(page [][]byte, err error) {
				pages = append(pages, page...)
				done(err)
			})
		})
	}
	return spans, ids, pages
}

// addCopies returns how many the rig then has.
func (r *rig) addCopies(want wire.Code, ids []PageID, pages [][]byte) (n int) {
	r.t.Helper()
	change := CopyChange{Shard: r.c.Shard(wire.PartitionID{Topic: 2000}), Add: ids, List: []wire.TopicID{2000}}
	r.expect(want, func(done func(error)) {
		r.c.ChangeCopies(change, pages, unfenced, func(lists []CopyList, err error) {
			for _, l := range lists {
				n += len(l.Numbers)
			}
			done(err)
		})
	})
	return n
}

func TestCopiesSurviveRepeatsAndFailovers(t *testing.T) {
	from, to := newRig(t), newRig(t)
	from.schedule(wire.CodeOK, 0, wire.Record{Value: []byte("a")}, 100, 5000) // half delivered at the cut
	from.schedule(wire.CodeOK, 0, wire.Record{Value: []byte("b")}, 5000, 5000)
	cancelled := from.schedule(wire.CodeOK, 0, wire.Record{}, 5000)[0]
	_, ids, pages := from.cut()
	from.cancel(cancelled, wire.CodeOK)
	from.wantAfter(time.Second, 0, "a")
	spans, _, _ := from.cut()

	to.addCopies(wire.CodeBusy, ids, pages)
	to.mirroring.Role = coord.MirrorTarget
	for range 2 {
		to.addCopies(wire.CodeOK, ids, pages)
		to.Elect()
	}
	for range 2 {
		to.expect(wire.CodeOK, func(done func(error)) {
			to.c.Activate(ids[0].Target, spans, 0, unfenced, func(_ bool, err error) { done(err) })
		})
		to.Elect()
	}
	to.wantAfter(10*time.Second, 0)
	to.mirroring.Role = coord.MirrorNone
	to.wantAfter(3*time.Second, 0, "a", "b", "b")
	if n := to.addCopies(wire.CodeOK, nil, nil); n != 0 {
		t.Errorf("copies left after the promotion: got %d, want 0", n)
	}
}

func TestPagesAreChecked(t *testing.T) {
	r := newRig(t)
	r.schedule(wire.CodeOK, 0, wire.Record{Value: []byte("value")}, 1000, 2000)
	_, ids, pages := r.cut()
	for n := range pages[0] {
		if _, _, err := parsePage(slices.Clone(pages[0][:n])); err == nil {
			t.Errorf("the first %d of %d bytes pass for a page", n, len(pages[0]))
		}
	}
	other := ids[0]
	for other.Target.Topic++; r.c.Shard(other.Target) != r.c.Shard(ids[0].Target); {
		other.Target.Topic++
	}
	r.expect(wire.CodeUnknownDelay, func(done func(error)) { // rights are checked on the target that is named
		r.c.ReadPages([]PageID{other}, func(_ [][]byte, err error) { done(err) })
	})
}

func TestOverlappingCutsDoNotStopDeliveries(t *testing.T) {
	r := newRig(t)
	id := r.schedule(wire.CodeOK, 0, wire.Record{Value: []byte("due")}, 500)[0]
	for i := range byte(20) {
		r.c.Snapshot(r.c.Shard(id.Target), wire.UUID{i}, 500*time.Millisecond, func(wire.TopicID) bool { return false }, nil, func(Snapshot, error) {}, func(error) {})
		r.Advance(200 * time.Millisecond)
	}
	r.wantAfter(0, 0, "due")
}
