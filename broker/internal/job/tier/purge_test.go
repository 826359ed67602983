package tier

import (
	"bytes"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestRewriteOldestObject(t *testing.T) {
	r := newTreeRig(t)
	for _, start := range []wire.Offset{1, 2, 31, 200, 598} { // in pages, and in the manifest itself
		r.ptr.start = start
		r.advance()
		old := r.ptr.manifest
		for old.kind != kindObject {
			n, err := r.getNode(old)
			noError(t, err)
			old = n.children[0]
		}
		edit, err := r.rewriteOldest(r.ptr)
		noError(t, err)
		noError(t, edit(&r.ptr))
		r.advance()

		stored := 0
		for range r.Store.List(r.ctx, "data/") {
			stored++
		}
		old.base = old.end - 1 // a reader that is still at its last block must not take it for damaged
		if stored != r.objects(r.ptr.manifest) || r.ptr.holdsRecordsBelow(start) || !r.ptr.dropped(old) || r.ptr.dropped(r.ptr.oldest) {
			t.Fatalf("start %d: %d objects for %+v", start, stored, r.ptr)
		}
		for at := start; at < min(start+60, 600); at++ {
			var data wire.FileRange
			r.finish(func() (err error) { data, _, _, _, err = r.read(r.id, r.ptr, at, 600, 1); return err })
			got := make(wire.Batch, data.Len)
			data.R.ReadAt(got, 0)
			data.Done()
			whole, _ := r.log.Scan(at, 600).Next()
			if want := int(whole.NextOffset() - max(start, whole.BaseOffset())); got.Count() != want || !bytes.HasSuffix(whole, got[wire.HeaderSize:]) {
				t.Fatalf("start %d: the batch at %d has %d records, want the last %d", start, at, got.Count(), want)
			}
		}
	}
}
