package delay

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func (r *rig) authorize(w Writer, _ wire.TopicID) error {
	if slices.Contains(r.denied, w.User) {
		return wire.CodeDenied
	}
	return nil
}

func TestDeniedRecordsWaitThroughMergesAndFailovers(t *testing.T) {
	r := newRig(t)
	var ids []wire.DelayID
	for range mergeWidth + 2 {
		for _, r.user = range []string{"ann", "bob"} {
			ids = append(ids, r.add(0, r.user, 10*time.Second))
		}
	}
	if live := r.Compact(); live > 10 {
		t.Errorf("got %d log records, want the pages of both writers merged", live)
	}
	r.denied = []string{"ann"}
	r.Elect()
	want := slices.Repeat([]string{"bob"}, mergeWidth+2)
	r.wantAfter(11*time.Second, 0, want...)
	r.cancel(ids[0], wire.CodeOK)
	for range 2 {
		r.wantAfter(2*time.Second, 0, want...)
		if got := r.c.Denied(); len(got) != 1 || got[0].Records != mergeWidth+1 {
			t.Errorf("got %+v, want %d denied records", got, mergeWidth+1)
		}
		r.Elect()
	}
	r.Advance(time.Second)

	r.denied, r.user = nil, "ann"
	r.add(0, "newest", 0) // it must not overtake those that wait for the next tick
	want = slices.Concat(want, slices.Repeat([]string{"ann"}, mergeWidth+1), []string{"newest"})
	r.wantAfter(2*time.Second, 0, want...)
	if got := r.c.Denied(); len(got) != 0 {
		t.Errorf("got %+v, want no denied records", got)
	}
}

func TestPromotionIsRefusedWhileAWriterIsDenied(t *testing.T) {
	r := newRig(t)
	r.user = "ann"
	id := r.add(0, "a", time.Hour)
	r.denied, r.mirroring.Role = []string{"ann"}, coord.MirrorSealed
	r.expect(wire.CodeDenied, func(done func(error)) {
		req := &wire.ExportDelaysRequest{Target: id.Target, CountOnly: true}
		r.c.Export(req, func(_ *wire.ExportDelaysResponse, err error) { done(err) })
	})
	r.denied = nil
	if got := r.export(wire.CodeOK, nil); len(got) != 1 {
		t.Errorf("exported %d records, want 1", len(got))
	}
}

// Setting pages aside takes a pass over all of them, which must not be repeated for each writer.
func TestOnePassFindsAllDeniedWriters(t *testing.T) {
	r := newRig(t)
	r.denied = []string{"ann", "bob", "eve"}
	for i, user := range r.denied {
		r.user = user
		r.add(0, user, time.Second+time.Duration(i)*time.Hour)
	}
	r.wantAfter(3*time.Second, 0)
	if got := r.c.Denied(); len(got) != 1 || got[0].Records != 3 {
		t.Errorf("got %+v, want 3 denied records", got)
	}
}

func TestDeniedRecordsAreListedWithTheirDueTime(t *testing.T) {
	r := newRig(t)
	r.add(0, "permitted", time.Hour)
	r.user, r.denied = "ann", []string{"ann"}
	want := r.add(0, "denied", 0).Due
	r.wantAfter(2*time.Second, 0)
	r.expect(wire.CodeOK, func(done func(error)) {
		r.c.List(wire.ListDelaysRequest{}, nil, func(l *wire.ListDelaysResponse, err error) {
			if got := l.Targets[0].NextDue; got != want {
				t.Errorf("the next is due at %d, want %d", got, want)
			}
			done(err)
		})
	})
}
