package tier

import (
	"context"
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A listingStore counts the listings of data objects.
type listingStore struct {
	objstore.Store
	listings, beforeLastHead int
}

func (s *listingStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	if strings.HasPrefix(prefix, "data/") && !strings.Contains(prefix, "-0/") { // the monitor lists topic 0
		s.listings++
	}
	return s.Store.List(ctx, prefix)
}

func (s *listingStore) Put(ctx context.Context, key string, r io.Reader) error {
	if hasSuffix(key, headSuffix) {
		s.beforeLastHead = s.listings
	}
	return s.Store.Put(ctx, key, r)
}

func TestNewLeadersDoNotWaitForSweeps(t *testing.T) {
	const partitions = 40
	h := nodetest.New(t)
	files, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: storage.NewMemFS(1)})
	h.Must(err)
	store := &listingStore{Store: files}
	for n := range partitions {
		name := fmt.Sprint("t", n)
		id := h.Create(name, "tier=on").ID()
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: table, Key: id.String(), Value: pointer{topic: name}.encode()}}}))
	}
	tier := New(Config{
		Store: store, Work: h.Work, Now: h.Now, NewID: h.NewID, Uploads: 4,
		Image: h.Node.Image, Replica: h.Set.Replica, Watch: h.Set.Watch(), IsController: func() bool { return false },
		Report:   func(_ wire.PartitionID, err error) { h.Must(err) },
		PurgeDue: func(wire.PartitionID) wire.Offset { return 0 },
	})
	tier.Changed(h.Node.ID(), h.Node.Image())
	h.Settle()
	if store.beforeLastHead != 0 || store.listings != partitions || len(tier.scans.waiting) != 0 {
		t.Errorf("%d of %d listings held up a leader, and %d wait; want 0 of %d, and none",
			store.beforeLastHead, store.listings, len(tier.scans.waiting), partitions)
	}
}
