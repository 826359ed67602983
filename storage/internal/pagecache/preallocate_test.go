package pagecache

import "testing"

// A fakeDisk has 1 TiB and one file.
type fakeDisk struct{ free, allocated, length int64 }

func (d *fakeDisk) Space() (int64, int64, error) { return 1 << 40, d.free, nil }

func (d *fakeDisk) Allocate(off, n int64) error {
	d.allocated = off + n
	return nil
}

func (d *fakeDisk) Truncate(n int64) error {
	d.length, d.allocated = n, n
	return nil
}

func TestExtend(t *testing.T) {
	f := func(g Growth, free, want int64, wantNext bool) {
		t.Helper()
		g.SegmentBytes = 1 << 30
		var p Preallocator
		d := &fakeDisk{free: free}
		if p.Due(g, g.Size) {
			p.Extend(d, d, g, g.Size)
		}
		if d.allocated != want || (d.length > 0) != g.Synced || g.NeedsNext(d) != wantNext {
			t.Errorf("got %+v, next file %v", *d, g.NeedsNext(d))
		}
	}

	f(Growth{Size: 15 << 20}, 1<<40, 0, false)                    // less than a step
	f(Growth{Size: 64 << 20, Millis: 1e6}, 1<<40, 128<<20, false) // a slow log doubles
	f(Growth{Size: 64 << 20, Millis: 100}, 1<<40, 1<<30, true)    // a fast one takes all
	f(Growth{Size: 64 << 20, Millis: 100}, 1<<38, 80<<20, false)  // unless space is short
	f(Growth{Size: 64 << 20, Synced: true}, 1<<40, 80<<20, false)
}

func TestReleaseIdle(t *testing.T) {
	g := Growth{Size: 64 << 20, SegmentBytes: 1 << 30}
	for unused, want := range map[int64]int64{4 << 20: 0, 4<<20 + 1: g.Size} {
		var p Preallocator
		var d fakeDisk
		p.Reset(g.Size + unused)
		p.ReleaseIdle(&d, g)
		if d.length != want || p.Due(g, g.Size+1) {
			t.Errorf("%d bytes unused: truncated to %d, state %+v", unused, d.length, p)
		}
	}
}
