package tier

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// indexChecks bounds the objects whose key index one step looks at.
	indexChecks = 8
	maxWanted   = 64
	// indexRetry is the pause after a failure.
	indexRetry = 15 * time.Second
)

// An indexState tracks a leader's pass over the objects, which gives each its key index.
type indexState struct {
	spec    keyindex.Spec
	next    wire.Offset // the objects below have been checked
	retryAt time.Duration

	wanted  []ref                 // objects whose index is known to need a rebuild; guarded by Tier.mu
	failure atomic.Pointer[error] // nil if the last step succeeded
}

// reindex has the partition's leader, if that is this broker, rebuild an object's key index.
// If too many wait, the next search reports it again.
func (t *Tier) reindex(id wire.PartitionID, object ref) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.archivers[id]
	if a != nil && a.owns(object) && len(a.indexing.wanted) < maxWanted && !slices.Contains(a.indexing.wanted, object) {
		a.indexing.wanted = append(a.indexing.wanted, object)
		a.task.Wake()
	}
}

// rebuildWanted serves the oldest call of reindex, and reports whether there was one.
func (a *archiver) rebuildWanted(tree *referenceCheck) (bool, error) {
	s := &a.indexing
	a.mu.Lock()
	wanted := s.wanted
	a.mu.Unlock()
	if len(wanted) == 0 {
		return false, nil
	}
	used, err := tree.refersTo(wanted[0].key)
	if used {
		err = a.rebuildIndex(wanted[0])
	}
	if err == nil {
		a.mu.Lock()
		s.wanted = s.wanted[1:]
		a.mu.Unlock()
	}
	return true, err
}

// owns is false for the objects of the cluster from which the topic was restored.
func (a *archiver) owns(object ref) bool { return strings.HasPrefix(object.key, a.dataPrefix(a.id)) }

func (s *indexState) configure(c *coord.TopicConfig) {
	if spec := c.KeyIndex(); spec != s.spec {
		s.spec, s.next = spec, 0
		s.failure.Store(nil)
	}
}

// indexObjects takes the next step of the pass. A failure does not hold up the uploads.
func (a *archiver) indexObjects(ptr pointer, now mem.Now) {
	s := &a.indexing
	if s.spec.IsZero() || now.Mono < s.retryAt {
		return
	}
	if err := a.indexNext(ptr); err != nil {
		s.retryAt = now.Mono + indexRetry
		s.failure.Store(&err)
	} else {
		s.failure.Store(nil)
	}
}

// indexNext builds at most one index.
func (a *archiver) indexNext(ptr pointer) error {
	s, tree := &a.indexing, referenceCheck{Tier: a.Tier, root: ptr.manifest}
	if found, err := a.rebuildWanted(&tree); found {
		return err
	}
	for range indexChecks {
		if s.next >= ptr.manifest.end || !a.mayScan() {
			break
		}
		object, err := tree.find(s.next, "")
		if err != nil {
			return err
		}
		missing, err := a.lacksIndex(object)
		if missing {
			err = a.rebuildIndex(object)
		}
		if err != nil {
			return err
		}
		s.next = object.end
		if missing {
			break
		}
	}
	return nil
}

func (a *archiver) lacksIndex(object ref) (bool, error) {
	if !a.owns(object) {
		return false, nil
	}
	var spec keyindex.Spec
	r := &indexReader{tier: a.Tier, object: object}
	c, err := keyindex.ReadChunk(r, 0, object.base)
	if err == nil {
		spec, err = c.Spec(r)
	}
	if err != nil && !errors.Is(err, wire.ErrCorrupt) {
		return false, err
	}
	return spec != a.indexing.spec, nil
}

// rebuildIndex downloads an object and stores its key index. Readers report a lost object.
func (a *archiver) rebuildIndex(object ref) error {
	index, err := a.getNode(object)
	if errors.Is(err, objstore.ErrMissing) || errors.Is(err, wire.ErrCorrupt) {
		return nil
	} else if err != nil {
		return err
	}
	x := a.newObjectIndex(object.bytes)
	for _, r := range index.children {
		k, err := a.getBlock(a.id, r)
		switch {
		case k == nil:
			return err
		case err != nil:
			x.addUnreadable(r)
		default:
			for b := range wire.Batches(k.buf.B) {
				x.add(b)
			}
		}
		k.release()
	}
	if err := a.putIndex(object, x); err != nil {
		return err
	}
	if _, err := a.getNode(object); errors.Is(err, objstore.ErrMissing) { // a later leader has purged it meanwhile
		return a.delete(indexKey(object.key))
	}
	return nil
}

func (a *archiver) putIndex(object ref, x *objectIndex) error {
	x.flush()
	if err := a.Store.Put(a.ctx, indexKey(object.key), bytes.NewReader(x.chunks)); err != nil {
		return fmt.Errorf("store the key index of %s: %w", object.key, err)
	}
	return nil
}

// An objectIndex builds the key index of one object. A nil one does nothing.
type objectIndex struct {
	spec       keyindex.Spec
	blockBytes int64
	builder    keyindex.Builder
	open       bool // the builder has begun a chunk
	chunks     []byte
}

// newObjectIndex returns nil if the topic has no index. size is about that of the object.
func (a *archiver) newObjectIndex(size int64) *objectIndex {
	if a.indexing.spec.IsZero() {
		return nil
	}
	return &objectIndex{spec: a.indexing.spec, blockBytes: keyindex.BlockBytes(size)}
}

func (x *objectIndex) add(b wire.Batch) {
	if x != nil {
		x.prepare(b.BaseOffset())
		x.builder.Add(b)
	}
}

func (x *objectIndex) addUnreadable(block ref) {
	if x != nil {
		x.prepare(block.base)
		x.builder.AddUnreadable(block.end, block.size)
	}
}

// prepare makes the builder ready for the bytes that begin at an offset.
func (x *objectIndex) prepare(at wire.Offset) {
	if x.builder.Full() {
		x.flush()
	}
	if !x.open {
		last := x.builder.Span()
		x.builder.Reset(x.spec, x.blockBytes, at, last.Pos+last.Len)
		x.open = true
	}
}

func (x *objectIndex) flush() {
	if x.open {
		chunk, _ := x.builder.Finish()
		x.chunks, x.open = append(x.chunks, chunk...), false
	}
}
