package tier

import (
	"errors"
	"fmt"
	"sort"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/objstore"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Reads never block. One that needs the store starts a download and returns an
// error with a method Notify(func()); the caller repeats it when notified.

const prefetchBlocks = 4

// Read returns verified batches like storage.View.Find, the offset after them, and
// the aborted transactions among them. The bytes are shared and must not be changed.
func (t *Tier) Read(id wire.PartitionID, from, bound wire.Offset, maxBytes int) (batches []byte, next wire.Offset, aborted []wire.AbortedTxn, err error) {
	ptr, _ := lookup(t.Image(), id)
	return t.read(id, ptr, from, bound, maxBytes)
}

func (t *Tier) read(id wire.PartitionID, ptr pointer, from, bound wire.Offset, maxBytes int) (batches []byte, next wire.Offset, aborted []wire.AbortedTxn, err error) {
	if from < ptr.start {
		return nil, from, nil, wire.CodeOutOfRange
	}
	if from >= ptr.manifest.end {
		return nil, from, nil, wire.Errorf(wire.CodeStorageError, "offset %d is in neither the local log nor the manifest", from)
	}
	root, err := t.node(id, ptr.manifest)
	if err != nil {
		return nil, from, nil, err
	}
	r, index, err := t.locate(id, ptr.manifest, from)
	if err != nil {
		return nil, from, nil, err
	}
	k, err := t.block(id, r, false)
	if k == nil {
		return nil, from, nil, err
	}
	if batches, next, err = k.find(from, bound, maxBytes); err != nil {
		t.count.damaged.Add(1)
		return nil, from, nil, err
	}
	if from == r.base && t.frontier(id, from).Load() == int64(from)+1 {
		t.prefetch(id, ptr.manifest, r.end)
	}
	if next == r.end {
		t.frontier(id, next).Store(int64(next) + 1)
		t.blocks.demote(id, r)
	}
	return batches, next, abortedIn(root, index, from, next), nil
}

// frontier returns the slot that holds at+1 if a reader has lately finished the block
// before at. That tells a sequential read from a seek; a collision costs one prefetch.
func (t *Tier) frontier(id wire.PartitionID, at wire.Offset) *atomic.Int64 {
	return &t.frontiers[(uint64(id.Topic)+uint64(id.Partition)+uint64(at))%uint64(len(t.frontiers))]
}

// locate descends from r, which ends after the offset, to its block and that block's index.
func (t *Tier) locate(id wire.PartitionID, r ref, at wire.Offset) (_ ref, parent *node, err error) {
	for r.kind != kindBlock {
		if parent, err = t.node(id, r); err != nil {
			return r, nil, err
		}
		list := parent.children
		if r = list[sort.Search(len(list)-1, func(i int) bool { return list[i].end > at })]; r.base > at {
			return r, nil, &storage.CorruptRange{From: at, To: r.base}
		}
	}
	return r, parent, nil
}

func (t *Tier) prefetch(id wire.PartitionID, root ref, from wire.Offset) {
	for n := 0; n < prefetchBlocks && from < root.end; n++ {
		r, _, err := t.locate(id, root, from)
		if err != nil {
			return
		}
		t.block(id, r, true)
		from = r.end
	}
}

func (t *Tier) node(id wire.PartitionID, r ref) (*node, error) {
	n, err := t.nodes.get(id, r, false, func() (*node, error) { return t.getNode(r) })
	return n, t.countDamage(err)
}

// block returns nil only with an error. A block's own damage is left to its find.
func (t *Tier) block(id wire.PartitionID, r ref, prefetch bool) (*block, error) {
	k, err := t.blocks.get(id, r, prefetch, func() (*block, error) { return t.getBlock(id, r) })
	if k != nil {
		return k, nil
	}
	return nil, t.countDamage(err)
}

func (t *Tier) countDamage(err error) error {
	if errors.Is(err, wire.CodeCorrupt) {
		t.count.damaged.Add(1)
	}
	return err
}

// judge turns the outcome of a download into the error that readers get. An object
// may be missing because a newer pointer has dropped it. After a barrier the
// readers start from that pointer, so only those that still need it see the damage.
func (t *Tier) judge(id wire.PartitionID, r ref, err error, done func(error)) {
	if err == nil {
		done(nil)
		return
	}
	err = fmt.Errorf("read offsets %d to %d: %w", r.base, r.end-1, err)
	unavailable := wire.Errorf(wire.CodeStorageError, "%v", err)
	if !errors.Is(err, objstore.ErrMissing) && !errors.Is(err, wire.ErrCorrupt) {
		t.fail(id, err)
		done(unavailable)
		return
	}
	t.Barrier(func(stale error) {
		if ptr, _ := lookup(t.Image(), id); stale != nil || !t.Holds(id.Topic) || ptr.dropped(r) {
			done(unavailable)
			return
		}
		t.fail(id, err)
		done(&storage.CorruptRange{From: r.base, To: r.end})
	})
}
