package tier

import (
	"bytes"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestRewindCutsTheTree(t *testing.T) {
	for _, fork := range []wire.Offset{0, 3, 30, 90, 93, 126, 597} { // at and inside pages, objects and blocks
		r := newTreeRig(t)
		root, err := r.getManifest(r.ptr.manifest)
		noError(t, err)
		x := &rewind{writer: &archiver{Tier: r.Tier, id: r.id, epoch: anyEpoch}, fork: fork, ptr: r.ptr, root: root}
		x.ptr.topic, x.ptr.generation = "t", r.ptr.generation+1
		noError(t, x.cut())
		x.ptr.manifest, err = x.writer.putManifest(x.root, x.ptr.generation)
		noError(t, err)
		if x.ptr.end != fork || x.ptr.manifest.end != fork {
			t.Fatalf("fork %d: the pointer is %+v", fork, x.ptr)
		}
		r.epoch, r.sweeping.full = 7, true
		r.advance() // a new leader sweeps before the rewind commits
		r.ptr = x.ptr
		r.advance() // and uploads the rest again

		var saved, later int64
		for o := range r.Store.List(r.ctx, "quarantine/") {
			saved += o.Size
		}
		for at := wire.Offset(0); at < 600; at += 3 {
			var data wire.FileRange
			r.finish(func() (err error) { data, _, _, _, err = r.read(r.id, r.ptr, at, 600, 1); return err })
			got := make([]byte, data.Len)
			data.R.ReadAt(got, 0)
			data.Done()
			if want, _ := r.log.Scan(at, 600).Next(); !bytes.Equal(got, want) {
				t.Fatalf("fork %d: wrong batch at %d", fork, at)
			}
			if at >= fork {
				later += data.Len
			}
		}
		if saved != later {
			t.Errorf("fork %d: %d bytes in quarantine, want %d", fork, saved, later)
		}
		stored := 0
		for range r.Store.List(r.ctx, "data/") {
			stored++
		}
		if used := r.objects(r.ptr.manifest); stored != used {
			t.Errorf("fork %d: %d objects stored, %d used", fork, stored, used)
		}
	}
}
