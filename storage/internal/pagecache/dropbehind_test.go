package pagecache

import (
	"slices"
	"testing"
)

// TestDropBehind moves readers through a segment of 100 MiB.
func TestDropBehind(t *testing.T) {
	const size = 100 << 20
	in := func(from, to int64) Extent { return Extent{0, Span{from, to}} }
	type step func(w *DropBehind)
	// read is a range in MiB that a reader has sent.
	read := func(from, to int64, verified, absent bool) step {
		return func(w *DropBehind) {
			r := in(from<<20, to<<20)
			if tracked, _ := w.Begin(r, size, verified, absent); tracked {
				w.End(r)
			}
		}
	}
	cold := func(from, to int64) step { return read(from, to, false, true) }   // from the disk
	ahead := func(from, to int64) step { return read(from, to, false, false) } // read ahead, not verified
	warm := func(from, to int64) step { return read(from, to, true, false) }
	enter := func(from, to int64) step {
		return func(w *DropBehind) { w.Begin(in(from<<20, to<<20), size, true, false) }
	}
	pass := func(from, to int64) step {
		return func(w *DropBehind) { w.End(in(from<<20, to<<20)) }
	}
	f := func(story string, steps []step, want ...[2]int64) {
		t.Helper()
		var w DropBehind
		var got [][2]int64
		for _, do := range steps {
			do(&w)
			for _, s := range w.Due() {
				got = append(got, [2]int64{s.From >> 20, s.To >> 20})
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: dropped %v, want %v", story, got, want)
		}
	}
	type steps = []step

	f("less than is worth it", steps{cold(10, 13)})
	f("one reader", steps{cold(10, 13), ahead(13, 14), ahead(14, 20)}, [2]int64{10, 14}, [2]int64{14, 20})
	f("to the end", steps{cold(96, 99), ahead(99, 100)}, [2]int64{96, 100})
	f("in memory before", steps{warm(10, 20), read(20, 30, false, false)})
	f("from the disk into what is verified", steps{cold(10, 14), warm(14, 30)}, [2]int64{10, 14})
	f("one that follows", steps{cold(10, 16), warm(10, 12), ahead(16, 20), warm(12, 18), warm(18, 20)},
		[2]int64{10, 16}, [2]int64{16, 20}) // it came when the first ones were gone
	f("one that follows near", steps{cold(10, 13), warm(10, 11), ahead(13, 16), ahead(16, 20), warm(11, 16)}, [2]int64{10, 16})
	f("one that is about to send", steps{cold(10, 13), enter(10, 12), ahead(13, 20)})
	two := steps{cold(10, 13), enter(10, 13), enter(10, 13), pass(10, 13), ahead(13, 20), warm(13, 20)}
	f("two at one place", two)
	f("two at one place, gone on", append(two, pass(10, 13), warm(13, 20)), [2]int64{10, 20})
	f("one that stopped", steps{cold(10, 13), enter(10, 12), ahead(13, 40), ahead(40, 44)}, [2]int64{10, 44})
	f("no folio is cut", steps{cold(10, 15), ahead(15, 19)}, [2]int64{10, 14}, [2]int64{14, 18})
	f("two places", steps{cold(10, 13), cold(60, 63), ahead(13, 14), ahead(63, 64)}, [2]int64{10, 14}, [2]int64{60, 64})

	var w DropBehind
	if tracked, loaded := w.Begin(in(0, 10), size, false, true); !tracked || loaded != 10 {
		t.Errorf("from the disk: %v, %d bytes", tracked, loaded)
	}
	if tracked, loaded := w.Begin(in(5, 15), size, false, false); !tracked || loaded != 5 {
		t.Errorf("half of it again: %v, %d bytes", tracked, loaded)
	}
	for i := range int64(3 * maxTrails) {
		w.Begin(in(1000+100*i, 1010+100*i), size, false, true)
	}
	if len(w.trails) != maxTrails {
		t.Errorf("%d places are known, at most %d should be", len(w.trails), maxTrails)
	}
	for i := range int64(3 * maxReaders) {
		w.Begin(in(w.trails[0].From+i%10, w.trails[0].From+10), size, true, false)
	}
	for _, k := range w.trails {
		if len(k.readers) > maxReaders {
			t.Errorf("%d readers are known at one place", len(k.readers))
		}
	}
}
