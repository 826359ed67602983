package tier

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

const (
	// purgeRetry is the pause after a failure, or for each version that the bucket has retained.
	purgeRetry    = 15 * time.Second
	maxPurgeRetry = 5 * time.Minute
	// leftoverRetry is the pause after the bucket has retained versions without deleted records.
	leftoverRetry = time.Hour
)

// A purgeState tracks the removal of deleted bytes that whole-object deletion leaves
// behind: trimmed records in the oldest object, and old versions in a versioned bucket.
type purgeState struct {
	before  atomic.Int64          // the store holds no record below this offset
	failure atomic.Pointer[error] // nil if the last attempt succeeded

	swept   int64 // the generation after which old versions were last deleted, plus 1
	next    time.Duration
	retryAt time.Duration

	versions    objstore.VersionSweep // of the objects with deleted records
	leftoversAt time.Duration         // when to try the others again; 0: none was retained
}

// Purged reports whether the store holds no more records below an offset, of a
// partition that this broker leads, or why they cannot be removed.
func (t *Tier) Purged(id wire.PartitionID, before wire.Offset) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.archivers[id]
	switch {
	case a == nil:
		return false, nil
	case a.purging.before.Load() >= int64(before):
		return true, nil
	case a.failing.Load():
		return false, *a.failure.Load()
	}
	if err := a.purging.failure.Load(); err != nil {
		return false, *err
	}
	return false, nil
}

// deletesVersions reports whether old object versions go without a request.
func (t *Tier) deletesVersions() bool {
	return t.PurgeInterval > 0
}

// purgeTrimmed takes the next step of a purge, and returns what to commit, if anything.
// A failure does not hold up the uploads.
func (a *archiver) purgeTrimmed(v *repl.View, ptr pointer, now mem.Now) (next edit) {
	s, before := &a.purging, min(a.PurgeDue(a.id), ptr.start)
	// Until the local log is purged, an upload could bring the records back.
	wanted := int64(before) > s.before.Load() && !v.Log.Unpurged(before)
	periodic := a.deletesVersions() && now.Mono >= s.next && s.swept <= ptr.generation
	var err error
	switch {
	case now.Mono < s.retryAt || !wanted && !periodic:
		return nil
	case ptr.manifest.key != "" && ptr.oldest.end <= ptr.start: // whole objects expire first
		return nil
	case wanted && ptr.holdsRecordsBelow(before):
		next, err = a.rewriteOldest(ptr)
	case a.sweeping.due:
		return nil
	default:
		if err = a.deleteVersions(ptr, now); err == nil {
			s.next = now.Mono + a.PurgeInterval
			if s.leftoversAt == 0 {
				s.swept = ptr.generation + 1
			}
			if wanted {
				s.before.Store(int64(before))
			}
		}
	}
	if err != nil {
		s.retryAt = now.Mono + min(purgeRetry*time.Duration(max(s.versions.Refusals, 1)), maxPurgeRetry)
		s.failure.Store(&err)
	} else {
		s.failure.Store(nil)
	}
	return next
}

// holdsRecordsBelow reports whether the oldest object may have records below an offset.
// A rewritten one is named after the log start at that time.
func (p pointer) holdsRecordsBelow(before wire.Offset) bool {
	name, _ := parseKey(p.oldest.key)
	return p.manifest.key != "" && max(p.oldest.base, name.base) < before
}

// deleteVersions fails with ErrRetained only for deleted records. Every upload also leaves an
// old manifest and head, which a locked bucket keeps although no record was deleted.
func (a *archiver) deleteVersions(ptr pointer, now mem.Now) (err error) {
	s, tree := &a.purging, referenceCheck{Tier: a.Tier, root: ptr.manifest}
	deleted := func(key string) bool {
		name, _ := parseKey(key)
		return hasSuffix(owningKey(key), ".log") && name.base < ptr.start
	}
	if ptr.start > 0 {
		err = tree.deleteUnusedVersions(a.dataPrefix(a.id), ptr.generation, &s.versions, deleted)
	}
	if now.Mono < s.leftoversAt || err != nil && !errors.Is(err, objstore.ErrRetained) {
		return err
	}
	// These sweeps start afresh, since the locks of the first keys end first.
	lists := tree.deleteUnusedVersions(a.dataPrefix(a.id), ptr.generation, new(objstore.VersionSweep), func(key string) bool { return !deleted(key) })
	heads := a.Store.DeleteVersions(a.ctx, a.headPrefix(ptr.topic, a.id), new(objstore.VersionSweep), func(key string) bool { return key < a.headKey })
	s.leftoversAt = 0
	if errors.Is(lists, objstore.ErrRetained) || errors.Is(heads, objstore.ErrRetained) {
		s.leftoversAt = now.Mono + leftoverRetry
		return err
	}
	return errors.Join(err, lists, heads)
}

// deleteUnusedVersions spares the objects that are in use: if someone has deleted one of
// those, its old version is the only copy. generation is that of the tree.
func (c *referenceCheck) deleteUnusedVersions(prefix string, generation int64, sweep *objstore.VersionSweep, selected func(key string) bool) error {
	var failure error
	err := c.Store.DeleteVersions(c.ctx, prefix, sweep, func(key string) bool {
		name, ok := parseKey(key)
		if !ok || name.generation > generation || failure != nil || !selected(key) {
			return false
		}
		var used bool
		used, failure = c.refersTo(key)
		return !used && failure == nil
	})
	return cmp.Or(failure, err) // ErrRetained must not hide that some versions were passed over
}

// rewriteOldest replaces the oldest object by one without its trimmed records.
func (a *archiver) rewriteOldest(ptr pointer) (edit, error) {
	old, err := (&referenceCheck{Tier: a.Tier, root: ptr.manifest}).find(ptr.oldest.base, "")
	if err != nil {
		return nil, err
	}
	if !a.owns(old) {
		return nil, fmt.Errorf("%s belongs to the cluster from which the topic was restored, and is never changed", old.key)
	}
	return a.rewriteObject(ptr, old, ptr.start, nil)
}

// rewriteObject replaces an object of ptr by one without the records below start and the erased ones.
func (a *archiver) rewriteObject(ptr pointer, old ref, start wire.Offset, erased wire.ErasedRecords) (edit, error) {
	root, err := a.getManifest(ptr.manifest)
	if err != nil {
		return nil, err
	}
	holding := func(n *node) *ref {
		return &n.children[slices.IndexFunc(n.children, func(r ref) bool { return r.end >= old.end })]
	}
	next, parent := ptr, root
	next.generation++
	if holding(root).kind == kindList {
		if parent, err = a.getNode(*holding(root)); err != nil {
			return nil, err
		}
	}
	object, err := a.putThinned(old, start, erased, next.generation)
	if err != nil {
		return nil, err
	}
	if *holding(parent) = object; parent != root {
		if *holding(root), err = a.putPage(parent.children, next.generation); err != nil {
			return nil, err
		}
	}
	if old.end == ptr.oldest.end {
		next.oldest = object
	}
	if next.manifest, err = a.putManifest(root, next.generation); err != nil {
		return nil, err
	}
	a.reindex(a.id, object)
	return replacePointer(ptr, next), nil
}

func (a *archiver) putThinned(old ref, start wire.Offset, erased wire.ErasedRecords, generation int64) (ref, error) {
	index, err := a.getNode(old)
	if err != nil {
		return ref{}, err
	}
	index.children = slices.DeleteFunc(index.children, func(block ref) bool { return block.end <= start })
	name, _ := parseKey(old.key)
	key := a.successorKey(a.id, old, objectName{max(name.base, start), generation, a.epoch})
	o := &thinnedObject{archiver: a, index: index, start: start, erased: erased, key: key}
	if err := a.Store.Put(a.ctx, o.key, &chunkReader{next: o.next}); err != nil {
		return ref{}, err
	}
	a.count.uploaded.Add(o.size)
	_, err = a.getNode(o.ref)
	return o.ref, err
}

// A thinnedObject streams the blocks of an index without some records, and then the index.
type thinnedObject struct {
	archiver *archiver
	index    *node
	start    wire.Offset
	erased   wire.ErasedRecords
	key      string

	copied int // blocks
	size   int64
	ref    ref // set with the index
}

func (o *thinnedObject) next() (data []byte, err error) {
	switch {
	case o.ref.key != "":
		return nil, io.EOF
	case o.copied == len(o.index.children):
		data, o.ref = o.index.encode(kindObject, o.key, o.size)
		return data, nil
	}
	block := &o.index.children[o.copied]
	data, err = o.thin(block)
	block.key, block.pos, block.size = o.key, o.size, int64(len(data))
	o.copied, o.size = o.copied+1, o.size+block.size
	return data, err
}

// thin returns the new bytes of a block, and updates its summary.
func (o *thinnedObject) thin(block *ref) ([]byte, error) {
	a := o.archiver
	data, err := a.get(*block)
	same := a.owns(*block) && block.base >= o.start && len(o.erased.Within(block.base, block.end)) == 0 // even if it is damaged
	if err != nil || same || bytes.Equal(data, lostBlock(block.base, block.end)) {
		return data, err
	}
	if data, _, err = thinBlock(block, data, o.start, o.erased); err != nil || a.owns(*block) {
		return data, err
	}
	for b := range wire.Batches(data) { // as getBlock does
		b.SetTopic(a.id.Topic)
		b.Stamp(b.BaseOffset(), 0, b.AppendTime(), b.AppendTimeType())
	}
	return data, nil
}

// thinBlock verifies a block's batches, drops the records below start and the erased ones, and updates r.
// found reports whether it had any of the erased ones.
func thinBlock(r *ref, data []byte, start wire.Offset, erased wire.ErasedRecords) (kept []byte, found bool, _ error) {
	r.bytes = 0
	for b, err := range wire.Batches(data) {
		if err == nil {
			err = b.Verify()
		}
		if err == nil {
			var thinned []byte
			if thinned, _, err = b.AppendErased(nil, erased); len(thinned) > 0 {
				b, found = thinned, true
			}
		}
		if at := len(kept); err == nil && b.NextOffset() > start {
			if kept, err = b.AppendTrimmed(kept, start); err == nil {
				r.extend(summarize(kept[at:]))
			}
		}
		if err != nil {
			return nil, false, fmt.Errorf("%s: %w", r.key, err)
		}
	}
	return kept, found, nil
}
