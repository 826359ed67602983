package tier

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/teralog/teralog/mem"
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
