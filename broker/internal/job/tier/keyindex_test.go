package tier

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/internal/rules/keyindex"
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
