package tier

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// However many readers share the cache, each gets every batch in order.
func TestReadersTakeTurns(t *testing.T) {
	for _, readers := range []wire.Offset{1, 4, 25, 100} {
		r := newTreeRig(t)
		var now mem.Now
		r.blocks.capacity, r.blocks.now = 8<<10, func() mem.Now { return now }
		r.nodes.capacity = 1 << 20
		span := 600 / readers
		for step := wire.Offset(0); step < span; step += 3 {
			for reader := range readers {
				at := reader*span + step
				var data wire.FileRange
				r.finish(func() (err error) {
					data, _, _, _, err = r.read(r.id, r.ptr, at, 600, 1)
					if len(r.blocks.line) > 0 { // others' prefetched parts fill the cache
						now.Mono += claimLifetime
						r.blocks.admitter.Wake()
					}
					return err
				})
				got := make([]byte, data.Len)
				data.R.ReadAt(got, 0)
				data.Done()
				r.Work.Drain()
				if want, _ := r.log.Scan(at, 600).Next(); !bytes.Equal(got, want) {
					t.Fatalf("%d readers: wrong batch at %d", readers, at)
				}
				if live := r.buffers.Stats().Live; live != int64(len(r.blocks.entries)) || r.blocks.used() > r.blocks.capacity {
					t.Fatalf("%d readers: %d buffers for %d entries of %d bytes", readers, live, len(r.blocks.entries), r.blocks.used())
				}
			}
		}
	}
}

func TestCrowdedReaderLoadsPartOfABlock(t *testing.T) {
	for others, want := range map[wire.Offset]kind{0: kindBlock, 1000: kindPart} {
		r := newTreeRig(t)
		for at := range others {
			r.bookmarks.find(place{at: at}, true, 0)
		}
		r.finish(func() error { _, _, _, _, err := r.read(r.id, r.ptr, 0, 600, 1); return err })
		keys := slices.Collect(maps.Keys(r.blocks.entries))
		if len(keys) != 1 || keys[0].kind != want {
			t.Errorf("beside %d readers, the cache has %+v, want one entry of kind %d", others, keys, want)
		}
	}
}

// The cache holds 27 blocks, like the default one, and a block has 64 batches.
func TestWideReadersDownloadEachByteOnce(t *testing.T) {
	testenv.Medium(t)
	const blockBatches, span = 64, 9 * 64 * 3 // a reader leaves out its last block, which parts it from the next
	batch, _ := newTreeRig(t).log.Scan(0, 3).Next()
	blockBytes := int64(blockBatches*len(batch) + len(batch)/2)
	f := func(name string, readers, fetchBatches, perResponse int, rotates bool) {
		t.Helper()
		r := newSizedRig(t, int64(readers*span/3), limits{1 << 30, blockBytes, 256}, keyindex.Spec{})
		var now mem.Now
		r.blocks.capacity, r.blocks.now = 27*bufferSize(blockBytes)+int64(readers)*entryBytes, func() mem.Now { return now }
		r.nodes.capacity = 1 << 30
		var positions []wire.Offset
		for n := range readers {
			positions = append(positions, wire.Offset(n*span))
		}
		for at := wire.Offset(0); at < r.log.End(); at += blockBatches { // beside such small blocks, the indexes would count
			r.finish(func() error { _, _, err := r.locate(r.id, r.ptr.manifest, at); return err })
		}
		before := r.count.downloaded.Load()
		for len(positions) > 0 {
			var ahead, behind []wire.Offset
			for _, at := range positions {
				if len(behind) == perResponse {
					ahead = append(ahead, at)
					continue
				}
				end := at/span*span + span - 3*blockBatches
				data, _, next, _, err := r.read(r.id, r.ptr, at, end, fetchBatches*len(batch))
				if _, waits := err.(interface{ Notify(func()) }); waits {
					ahead = append(ahead, at)
					continue
				}
				noError(t, err)
				data.Done()
				if next < end {
					behind = append(behind, next)
				}
			}
			positions = append(ahead, behind...)
			if !rotates {
				slices.Sort(positions)
			}
			now.Mono += 200 * time.Millisecond
			r.blocks.admitter.Wake()
			r.Work.Drain()
		}
		ratio := float64(r.count.downloaded.Load()-before) / float64(r.ptr.manifest.bytes*8/9)
		t.Logf("%s: %.2f bytes downloaded for each", name, ratio)
		if ratio > 1.04 {
			t.Errorf("%s: want at most 1.04", name)
		}
	}
	f("in a fixed order, like kcat", 48, 16, 16, false)
	f("in rotation", 48, 16, 16, true)
	f("a little from each", 48, 3, 48, true)
	f("a little from some", 48, 5, 20, true)
}

func TestPartStaysWithinItsCharge(t *testing.T) {
	r := newTreeRig(t)
	var whole ref
	r.finish(func() (err error) { whole, _, err = r.locate(r.id, r.ptr.manifest, 0); return err })
	batch, _ := r.log.Scan(0, 3).Next()
	size := int64(len(batch))
	for limit, want := range map[int64]wire.Offset{size - 1: 0, size: 3} {
		k, err := r.getPart(r.id, whole, nil, limit)
		noError(t, err)
		if k.end() != want || k.maxBatchBytes != size {
			t.Errorf("limit %d: the part ends at %d and expects %d bytes, want %d and %d", limit, k.end(), k.maxBatchBytes, want, size)
		}
	}
}

func TestReadersAdvanceWhenTheirPathsDoNotFit(t *testing.T) {
	for _, capacity := range []int64{1, 2 << 10, 4 << 10, 16 << 10} {
		for _, readers := range []int32{1, 3, 40} {
			r := newTreeRig(t)
			var now mem.Now
			r.nodes = newCache[*node](capacity, r.nodes.queue, func() mem.Now { return now }, r.judge)
			var waiting []wire.Offset
			for n := range readers {
				waiting = append(waiting, wire.Offset(n*600/readers/3*3))
			}
			for range 50 * readers {
				waiting = slices.DeleteFunc(waiting, func(at wire.Offset) bool {
					if at%2 == 1 {
						_, _, err := r.findGreatest(r.id, r.ptr, at+1)
						return err == nil
					}
					data, _, _, _, err := r.read(r.id, r.ptr, at, 600, 1)
					if err == nil {
						data.Done()
					}
					return err == nil
				})
				now.Mono += claimLifetime / 4
				r.nodes.admitter.Wake()
				r.Work.Drain()
			}
			if len(waiting) > 0 {
				t.Errorf("with %d bytes for nodes, %d of %d readers are stuck", capacity, len(waiting), readers)
			}
		}
	}
}

func TestPartTakesOneRequest(t *testing.T) {
	batch, _ := newTreeRig(t).log.Scan(0, 3).Next()
	const batches = 100
	r := newSizedRig(t, batches, limits{1 << 30, 1 << 20, 256}, keyindex.Spec{})
	for at := range wire.Offset(1000) {
		r.bookmarks.find(place{at: at}, true, 0)
	}
	var whole ref
	r.finish(func() (err error) { whole, _, err = r.locate(r.id, r.ptr.manifest, 0); return err })
	gets, downloaded := r.count.gets.Load(), r.count.downloaded.Load()
	for at := wire.Offset(0); at < r.log.End(); at += 3 {
		var data wire.FileRange
		r.finish(func() (err error) { data, _, _, _, err = r.read(r.id, r.ptr, at, r.log.End(), 1); return err })
		data.Done()
	}
	gets, downloaded = r.count.gets.Load()-gets, r.count.downloaded.Load()-downloaded
	if part := bufferSize(whole.size/4) - int64(len(batch)); downloaded != whole.size || gets < 2 || gets > whole.size/part+1 {
		t.Errorf("%d requests read %d bytes of %d, in parts of at least %d", gets, downloaded, whole.size, part)
	}
	if _, _, readers := r.bookmarks.find(place{at: 1}, true, 0); readers != 1000 {
		t.Errorf("%d readers are counted beside 1,000, after one has reached the end", readers)
	}
}

func TestReaderThatHasLeftLosesItsShare(t *testing.T) {
	f := func(pause, absence time.Duration, want int) {
		t.Helper()
		var b bookmarks
		m, _, _ := b.find(place{at: 1}, true, 0)
		b.put(place{at: 2}, m)
		b.find(place{at: 2}, false, pause)
		if _, _, got := b.find(place{at: 100}, true, pause+absence); got != want {
			t.Errorf("%v after a pause of %v, %d readers are counted, want %d", absence, pause, got, want)
		}
	}
	f(time.Millisecond, time.Second, 2)
	f(time.Millisecond, 3*time.Second, 1)
	f(5*time.Second, 15*time.Second, 2) // it is only slow
	f(20*time.Second, 31*time.Second, 1)
}
