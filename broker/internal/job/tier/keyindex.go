package tier

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/wire"
)

// A data object's key index lies beside it, and no manifest refers to it. The object's key is
// unique and its bytes never change, so an index may be missing or damaged, but not outdated.
// It is encrypted like its object.
const keysSuffix = ".keys"

const (
	// A request for an index reads ahead by a share of its object's bytes, within limits. The upper
	// one holds the head and the table of a full chunk.
	indexReadShare             = 64
	minIndexRead, maxIndexRead = 1 << 10, 16 << 10
	// queryBytes is charged to the cache for the candidates of one object, until they are known.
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

// An indexReader reads the key index of an object, and reads ahead.
// The index's size is unknown, so missing bytes read as zeros, which its checksums reject.
type indexReader struct {
	tier   *Tier
	object ref

	pos  int64
	last []byte // the last download, from pos on
}

func (r *indexReader) ReadAt(p []byte, pos int64) (int, error) {
	if pos < r.pos || pos+int64(len(p)) > r.pos+int64(len(r.last)) {
		size := max(int64(len(p)), minIndexRead, min(r.object.bytes/indexReadShare, maxIndexRead))
		b, err := r.tier.get(ref{key: indexKey(r.object.key), pos: pos, size: size})
		if errors.Is(err, objstore.ErrMissing) {
			r.tier.count.downloaded.Add(int64(len(bytes.TrimRight(b, "\x00"))))
		} else if err != nil {
			return 0, err
		}
		r.pos, r.last = pos, b
	}
	return copy(p, r.last[pos-r.pos:]), nil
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
	found, err := newQuery(t, id, f).candidates(object, false)
	keepPath(t.nodes, id, path, err)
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
func (q *query) narrow(root, block ref, at wire.Offset) (ref, error) {
	object, _, err := q.tier.descend(q.id, root, at, kindObject)
	if err != nil {
		return block, err
	}
	found, err := q.candidates(object, false)
	if s := found.Next(at); s != nil && s.From <= at {
		block = clip(block, *s)
	}
	return block, err
}

// clip returns what a block has of a span.
func clip(block ref, s keyindex.Span) ref {
	end := min(block.pos+block.size, s.Pos+s.Len)
	block.base, block.end, block.pos = max(block.base, s.From), min(block.end, s.To), max(block.pos, s.Pos)
	block.size = end - block.pos
	return block
}

// A query is a search of one partition's key indexes.
type query struct {
	tier   *Tier
	id     wire.PartitionID
	filter wire.Filter       // a copy, since a load may outlive the fetch
	digest [sha256.Size]byte // names the filter in the cache
	size   int64             // charged to the cache while a load holds the filter
}

func newQuery(t *Tier, id wire.PartitionID, f *wire.Filter) *query {
	text := fmt.Appendf(nil, "%#v", *f)
	return &query{t, id, *f, sha256.Sum256(text), queryBytes + int64(len(text))}
}

func sizeOfCandidates(c keyindex.Candidates) int64 {
	const keyBytes, spanBytes = 192, 32
	return keyBytes + spanBytes*int64(cap(c.Spans))
}

// candidates returns those in a whole object.
func (q *query) candidates(object ref, prefetch bool) (keyindex.Candidates, error) {
	t, id := q.tier, q.id
	entry := ref{key: object.key + string(q.digest[:]), size: q.size}
	found, err := t.queries.get(id, entry, prefetch, func() (keyindex.Candidates, error) {
		found, err := keyindex.Query(&indexReader{tier: t, object: object}, object.base, object.end, &q.filter, object.base)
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
