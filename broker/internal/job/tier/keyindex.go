package tier

import (
	"errors"
	"fmt"
	"io"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/internal/keyindex"
	"github.com/teralog/teralog/wire"
)

// A data object's key index lies beside it, and no manifest refers to it. The object's key is
// unique and its bytes never change, so an index may be missing or damaged, but not outdated.
// It is encrypted like its object.
const keysSuffix = ".keys"

const (
	// prefetchQueries is how many further objects a search queries at once.
	prefetchQueries = 8
	// queryBytes is charged to the cache for the candidates of one object.
	queryBytes = 4 << 10
)

// errUnindexed keeps candidates that end early in the cache only briefly.
var errUnindexed = errors.New("the object's key index is incomplete")

func indexKey(object string) string { return replaceSuffix(object, ".log", keysSuffix) }

// owningKey returns the key of the object with which another one is deleted.
func owningKey(key string) string {
	if hasSuffix(key, keysSuffix) {
		return replaceSuffix(key, keysSuffix, ".log")
	}
	return key
}

// An indexReader reads the key index of an object. A missing one is empty.
type indexReader struct {
	tier   *Tier
	object string
}

func (r indexReader) ReadAt(p []byte, pos int64) (int, error) {
	switch err := r.tier.getInto(ref{key: indexKey(r.object), pos: pos, size: int64(len(p))}, p); {
	case errors.Is(err, objstore.ErrMissing):
		return 0, io.EOF
	case err != nil:
		return 0, err
	}
	return len(p), nil
}

// Candidates is like storage.View.KeyCandidates for the object that holds from. Like Read,
// it does not block.
func (t *Tier) Candidates(id wire.PartitionID, f *wire.Filter, from wire.Offset) (keyindex.Candidates, error) {
	ptr, _ := lookup(t.Image(), id)
	return t.candidates(id, ptr, f, from)
}

func (t *Tier) candidates(id wire.PartitionID, ptr pointer, f *wire.Filter, from wire.Offset) (keyindex.Candidates, error) {
	if from < ptr.start || from >= ptr.manifest.end {
		return keyindex.Candidates{End: from}, nil // Read tells why
	}
	object, path, err := t.descend(id, ptr.manifest, from, kindObject)
	if err != nil {
		return keyindex.Candidates{}, err
	}
	found, err := t.query(id, object, f, false)
	keepPath(t.nodes, id, path, err)
	for n := 0; n < prefetchQueries && object.end < ptr.manifest.end; n++ {
		var unknown error
		if object, _, unknown = t.descend(id, ptr.manifest, object.end, kindObject); unknown != nil {
			break
		}
		t.query(id, object, f, true)
	}
	return found, err
}

// ReadCandidate is Read for an offset among the Candidates of f. It downloads only their bytes.
func (t *Tier) ReadCandidate(id wire.PartitionID, f *wire.Filter, from, bound wire.Offset,
	maxBytes int) (_ wire.FileRange, aborted []wire.AbortedTxn, err error) {
	ptr, _ := lookup(t.Image(), id)
	batches, _, _, aborted, err := t.readPart(id, ptr, f, from, bound, maxBytes)
	return batches, aborted, err
}

// narrow returns the part of a block that holds the candidate at an offset.
func (t *Tier) narrow(id wire.PartitionID, root, block ref, f *wire.Filter, at wire.Offset) (ref, error) {
	object, _, err := t.descend(id, root, at, kindObject)
	if err != nil {
		return block, err
	}
	found, err := t.query(id, object, f, false)
	if s := found.Next(at); s != nil && s.From <= at {
		end := min(block.pos+block.size, s.Pos+s.Len)
		block.base, block.end, block.pos = max(block.base, s.From), min(block.end, s.To), max(block.pos, s.Pos)
		block.size = end - block.pos
	}
	return block, err
}

// query returns the candidates in a whole object.
func (t *Tier) query(id wire.PartitionID, object ref, f *wire.Filter, prefetch bool) (keyindex.Candidates, error) {
	filter := *f // the load may outlive the fetch
	entry := ref{key: fmt.Sprintf("%s %#v", object.key, filter)}
	entry.size = queryBytes + int64(len(entry.key))
	found, err := t.queries.get(id, entry, prefetch, func() (keyindex.Candidates, error) {
		found, err := keyindex.Query(indexReader{t, object.key}, object.base, object.end, &filter, object.base)
		switch {
		case err != nil && !errors.Is(err, wire.ErrCorrupt):
			t.fail(id, err)
			return found, storeError(fmt.Errorf("read the key index of offsets %d to %d: %w", object.base, object.end-1, err))
		case found.End < object.end:
			t.reindex(id, object)
			return found, errUnindexed
		}
		return found, nil
	})
	if err == errUnindexed {
		err = nil
	}
	return found, err
}
