package tier

import (
	"bytes"
	"errors"
	"fmt"
	"sort"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Reads never block. One that needs the store starts a download and returns an
// error with a method Notify(func()); the caller repeats it when notified.

const prefetchBlocks = 4

// Read returns verified batches like storage.View.Find, their offsets, and
// the aborted transactions among them. Unless the range is empty, its Done must be called.
func (t *Tier) Read(id wire.PartitionID, from, bound wire.Offset, maxBytes int) (_ wire.FileRange, first, next wire.Offset, aborted []wire.AbortedTxn, err error) {
	ptr, _ := lookup(t.Image(), id)
	return t.read(id, ptr, from, bound, maxBytes)
}

func (t *Tier) read(id wire.PartitionID, ptr pointer, from, bound wire.Offset, maxBytes int) (_ wire.FileRange, first, next wire.Offset, aborted []wire.AbortedTxn, err error) {
	return t.readPart(id, ptr, nil, from, bound, maxBytes)
}

// readPart downloads the block that holds from or, with a filter, only its candidate there.
func (t *Tier) readPart(id wire.PartitionID, ptr pointer, f *wire.Filter, from, bound wire.Offset,
	maxBytes int) (_ wire.FileRange, first, next wire.Offset, aborted []wire.AbortedTxn, err error) {
	if from < ptr.start {
		return wire.FileRange{}, from, from, nil, wire.CodeOutOfRange
	}
	if from >= ptr.manifest.end {
		return wire.FileRange{}, from, from, nil, wire.Errorf(wire.CodeStorageError, "offset %d is in neither the local log nor the manifest", from)
	}
	r, path, err := t.descend(id, ptr.manifest, from, kindBlock)
	defer func() { keepPath(t.nodes, id, path, err) }()
	if err == nil && f != nil {
		r, err = newQuery(t, id, f).narrow(ptr.manifest, r, from)
	}
	if err != nil {
		return wire.FileRange{}, from, from, nil, err
	}
	visit := visit{Tier: t, id: id, whole: r, entry: r}
	if f == nil {
		visit.plan(from)
	}
	k, err := visit.load(from)
	if k == nil {
		return wire.FileRange{}, from, from, nil, err
	}
	batches, next, err := k.find(from, bound, maxBytes)
	if len(batches) == 0 {
		k.release()
		return wire.FileRange{}, from, from, nil, t.countDamage(err)
	}
	if next == k.end() {
		t.blocks.demote(id, visit.entry)
	}
	if f == nil {
		visit.advance(ptr.manifest, k, from, next, bound)
	}
	data := wire.FileRange{R: bytes.NewReader(batches), Len: int64(len(batches)), Done: k.release}
	return data, wire.Batch(batches).BaseOffset(), next, abortedIn(path[0].node, path[len(path)-1].node, from, next), nil
}

// locate descends from r, which ends after the offset, to its block and that block's index.
func (t *Tier) locate(id wire.PartitionID, r ref, at wire.Offset) (_ ref, parent *node, err error) {
	r, path, err := t.descend(id, r, at, kindBlock)
	if err != nil || len(path) == 0 {
		return r, nil, err
	}
	return r, path[len(path)-1].node, nil
}

// An ancestor is a node on the path from a manifest to an element.
type ancestor struct {
	ref  ref
	node *node
}

// descend is locate for an element of any kind.
func (t *Tier) descend(id wire.PartitionID, r ref, at wire.Offset, to kind) (_ ref, path []ancestor, _ error) {
	for r.kind != to {
		parent, err := t.node(id, r)
		if err != nil {
			keepPath(t.nodes, id, path, err)
			return r, nil, err
		}
		path = append(path, ancestor{r, parent})
		list := parent.children
		if r = list[sort.Search(len(list)-1, func(i int) bool { return list[i].end > at })]; r.base > at {
			return r, nil, &storage.CorruptRange{From: at, To: r.base}
		}
	}
	return r, path, nil
}

// keepPath has path in the cache at the end of the load that err stands for, if any. A reader starts at
// the manifest again, so readers that evict each other's ancestors would never get to what they have loaded.
func keepPath(nodes *cache[*node], id wire.PartitionID, path []ancestor, err error) {
	if load, ok := err.(interface{ setRestore(func()) }); ok && len(path) > 0 {
		load.setRestore(func() {
			for _, a := range path {
				nodes.claim(id, a.ref, a.node)
			}
		})
	}
}

func (t *Tier) prefetch(id wire.PartitionID, root ref, from, bound wire.Offset, blocks int64) {
	for n := int64(0); n < min(blocks, prefetchBlocks) && from < min(root.end, bound); n++ {
		r, _, err := t.locate(id, root, from)
		if err != nil {
			return
		}
		k, _ := t.block(id, r, true)
		k.release()
		from = r.end
	}
}

func (t *Tier) node(id wire.PartitionID, r ref) (*node, error) {
	n, err := t.nodes.get(id, r, false, func() (*node, error) { return t.getNode(r) })
	return n, t.countDamage(err)
}

// block returns nil only with an error. A block's own damage is left to its find.
// The caller releases the block.
func (t *Tier) block(id wire.PartitionID, r ref, prefetch bool) (*block, error) {
	charged := r
	charged.size = bufferSize(r.size)
	k, err := t.blocks.get(id, charged, prefetch, func() (*block, error) { return t.getBlock(id, r) })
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
		t.monitor.noteRead(id, r, false)
		done(nil)
		return
	}
	err = fmt.Errorf("read offsets %d to %d: %w", r.base, r.end-1, err)
	unavailable := storeError(err)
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
		check := func() {
			if errors.Is(err, objstore.ErrMissing) && t.replaced(id, r) {
				done(unavailable)
				return
			}
			t.fail(id, err)
			t.monitor.noteRead(id, r, true)
			done(&storage.CorruptRange{From: r.base, To: r.end})
		}
		if !t.blocks.queue.Submit(check, func() { done(errPanic) }) {
			done(errBusy)
		}
	})
}

// replaced reports whether r may have left the tree. The pointer alone does not show
// that an erasure has rewritten an object in the middle, so this reads the store.
func (t *Tier) replaced(id wire.PartitionID, r ref) bool {
	ptr, _ := lookup(t.Image(), id)
	used, err := (&referenceCheck{Tier: t, root: ptr.manifest}).refersTo(r.key)
	if unreadable(err) {
		current, _ := lookup(t.Image(), id)
		return current.manifest != ptr.manifest
	}
	return !used
}

// storeError returns the retriable error that a reader gets for a failed download.
func storeError(err error) error {
	if errors.Is(err, wire.CodeStoreKey) {
		return err
	}
	return wire.Errorf(wire.CodeStorageError, "%v", err)
}
