package purge

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// trimmed returns a partition whose first record is trimmed but still in its file.
func trimmed(t *testing.T) (*nodetest.Host, *repl.Partition) {
	h := nodetest.New(t)
	p := h.Create("t")
	h.Append(p, "k=secret", "k=public")
	h.Must(h.Wait(func(done func(error)) { p.Trim(1, func(_ wire.Offset, err error) { done(err) }) }))
	return h, p
}

func newService(h *nodetest.Host, interval time.Duration) *Service {
	return New(Config{Node: 1, Set: h.Set, Dirs: h.Dirs, Work: h.Work, Now: h.Now, Image: h.Coord.Image, Submit: h.Coord.Submit, Interval: interval})
}

func TestRoundFindsMarksAfterARestart(t *testing.T) {
	f := func(mark wire.Offset, interval time.Duration, purged bool) {
		t.Helper()
		h, p := trimmed(t)
		newService(h, 0).Mark(p.ID(), mark, func() {})
		h.Settle()
		h.Restart(h.FS.Clone())
		newService(h, interval)
		if h.Advance(2 * time.Minute); h.Stored("secret") == purged || !h.Stored("public") {
			t.Fatalf("trimmed record stored: %t, live record stored: %t", h.Stored("secret"), h.Stored("public"))
		}
	}

	f(1, time.Hour, true)
	f(2, time.Hour, true)  // a mark above the log start removes no live record
	f(0, time.Hour, false) // retention leaves no mark
	f(1, 0, false)         // only on request
}

func TestRequestIsPendingUntilTheBytesAreGone(t *testing.T) {
	h, p := trimmed(t)
	s := newService(h, 0)
	for i := 0; s.Local(&wire.PurgeRequest{ID: p.ID(), Before: 1}).Pending != ""; i++ {
		if h.Advance(pollAfter); i > 600 {
			t.Fatal("still pending")
		}
	}
	if h.Stored("secret") {
		t.Fatal("done, but the record is stored")
	}
	if s.Local(&wire.PurgeRequest{ID: p.ID(), Before: 2}).Pending == "" || s.Due(p.ID()) != 1 {
		t.Fatal("a purge beyond the log start was accepted")
	}
}

func TestMarkIsRetriedAndNeverFalls(t *testing.T) {
	h, p := trimmed(t)
	s := newService(h, 0)
	s.Submit = func(coord.Command, func(coord.Result, error)) {} // no controller
	h.Must(h.Wait(func(done func(error)) { s.Mark(p.ID(), 2, func() { done(nil) }) }))
	s.Submit = h.Coord.Submit
	h.Advance(3 * time.Second)
	s.Mark(p.ID(), 1, func() {})
	h.Settle()
	if item, _ := s.Image().Get(table, p.ID().String()); markOf(item) != 2 {
		t.Fatalf("the mark is %d", markOf(item))
	}
}

func TestRequestWaitsForTheUnlinkOfWholeSegments(t *testing.T) {
	h, p := trimmed(t)
	s, req := newService(h, 0), &wire.PurgeRequest{ID: p.ID(), Before: 2}
	h.BlockRemovals()
	p.Maintain(func(l *storage.Log, _ mem.Now) error { return l.Roll() }, h.Must)
	p.Trim(2, func(_ wire.Offset, err error) { h.Must(err) })
	h.Settle()
	s.Local(req)
	if h.Advance(time.Minute); s.Local(req).Pending == "" {
		t.Fatal("done while the segment remains")
	}
	h.Restart(h.FS.Clone()) // storage repeats a failed unlink only then
	s = newService(h, 0)
	s.Local(req)
	if h.Advance(2 * time.Minute); s.Local(req).Pending != "" || h.Stored("secret") {
		t.Fatalf("progress %+v", s.Local(req))
	}
}
