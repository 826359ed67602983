package tier

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/internal/keyindex"
	"github.com/teralog/teralog/wire"
)

// A purgingStore deletes an object while its index is being stored.
type purgingStore struct{ objstore.Store }

func (s purgingStore) Put(ctx context.Context, key string, r io.Reader) error {
	return errors.Join(s.Delete(ctx, owningKey(key)), s.Store.Put(ctx, key, r))
}

func TestLateIndexDoesNotOutliveItsObject(t *testing.T) {
	r := newTreeRig(t)
	tree := referenceCheck{Tier: r.Tier, root: r.ptr.manifest}
	object, err := tree.find(0, "")
	noError(t, err)
	r.Store, r.indexing.spec = purgingStore{r.Store}, keyindex.Spec{Keys: true}
	noError(t, r.rebuildIndex(object))
	if missing, err := r.lacksIndex(object); err != nil || !missing {
		t.Fatalf("the index is gone: %t, %v; want true", missing, err)
	}
}

func TestLookUpTakesThreeRequestsForEachChunk(t *testing.T) {
	for _, objects := range []int64{100, 300} {
		r := newSizedRig(t, objects, limits{objectBytes: 1, blockBytes: 1, pageObjects: 256}, keyindex.Spec{Keys: true})
		r.nodes.capacity, r.queries.capacity = 16<<20, 4<<20
		before := r.count.gets.Load()
		for found := (keyindex.Candidates{}); found.End < r.log.End(); {
			from := found.End
			r.finish(func() (err error) {
				found, err = r.candidates(r.id, r.ptr, &wire.Filter{Key: []byte("00007")}, from)
				return err
			})
			if found.End <= from {
				t.Fatalf("offset %d has no index", from)
			}
		}
		if got, want := r.count.gets.Load()-before, 3*objects+objects/256; got != want {
			t.Errorf("%d objects took %d requests, want %d", objects, got, want)
		}
	}
}
