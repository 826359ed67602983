package tier

import (
	"context"
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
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

// lead returns a tier that has settled as the new leader of some empty partitions.
func lead(h *nodetest.Host, partitions int) (*Tier, *listingStore) {
	files, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: vfs.NewMemFS(1)})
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
	return tier, store
}

func TestNewLeadersDoNotWaitForSweeps(t *testing.T) {
	const partitions = 40
	tier, store := lead(nodetest.New(t), partitions)
	if store.beforeLastHead != 0 || store.listings != partitions || len(tier.scans.waiting) != 0 {
		t.Errorf("%d of %d listings held up a leader, and %d wait; want 0 of %d, and none",
			store.beforeLastHead, store.listings, len(tier.scans.waiting), partitions)
	}
}

// After a failover, the index checks of old partitions make the line long.
func TestOnlyScansWaitForTheirTurn(t *testing.T) {
	f := func(name string, s sweepState, listings int) {
		t.Helper()
		h := nodetest.New(t)
		tier, store := lead(h, 1)
		a := tier.archivers[wire.PartitionID{Topic: h.Node.Image().Topic("t0").ID}]
		h.Advance(time.Second)
		tier.scans.waiting, a.hasTurn = []*archiver{{}}, false // a turn that does not end
		a.mayScan()
		s.due, s.next = true, h.Now().Mono+sweepEvery
		a.sweeping, store.listings = s, 0
		a.task.Wake()
		h.Settle()
		h.Advance(2 * sweepEvery)
		if store.listings != listings || !a.resting {
			t.Errorf("%s: %d listings, resting %t; want %d, true", name, store.listings, a.resting, listings)
		}
	}

	f("expired objects", sweepState{}, 1)
	f("after a failure", sweepState{full: true, failed: true}, 1)
	f("all objects", sweepState{full: true}, 0)
}
