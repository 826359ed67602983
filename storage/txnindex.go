package storage

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/wire"
)

// Aborted transactions are kept in memory and saved, before each producer
// snapshot, in files of up to txnIndexEntries entries:
//
//	| topicID u64 | partition u32 | for each: producer i64 | first i64 | marker i64 | stable i64 |
//
// A file is named after its first marker, not after a segment, so compaction and
// repair can replace segments freely. Recovery trusts only the entries that its
// snapshot lists, and finds later ones by replay.
const (
	txnIndexSuffix  = ".txnindex"
	txnIndexEntries = 2048
)

var txnIndexFile = smallFile{magic: "TLtx", version: 1, max: 1 << 20}

type abortedEntry struct {
	wire.AbortedTxn
	stable wire.Offset // no later entry begins below it, which ends a search
}

// An indexChunk is a snapshot's reference to the first count entries of a file.
type indexChunk struct {
	first, last wire.Offset // markers, both inclusive
	count       int
}

func chunkOf(es []abortedEntry) indexChunk {
	return indexChunk{es[0].Last, es[len(es)-1].Last, len(es)}
}

// indexProgress relates the entries in memory to the files.
type indexProgress struct {
	unread []indexChunk  // listed by a decoded snapshot and not loaded yet
	saved  *atomic.Int64 // entries with a marker below it are on disk; checkpoints raise it
}

// loadIndex reads the entries that the snapshot lists, except those below the
// offset first. On an error it also returns the name of the file.
func (t *transactions) loadIndex(h *home, first wire.Offset) (name string, err error) {
	chunks := t.index.unread
	t.index.unread = nil
	for _, c := range chunks {
		if c.last < first {
			continue
		}
		name = segmentName(h.path, c.first, txnIndexSuffix)
		es, err := readChunk(h, name, c)
		if err != nil {
			return name, err
		}
		v := t.edit()
		v.aborted = append(v.aborted, es...)
		t.index.saved.Store(int64(c.last) + 1)
	}
	return "", nil
}

func readChunk(h *home, name string, c indexChunk) ([]abortedEntry, error) {
	b, err := txnIndexFile.read(h.fs, name)
	if err != nil {
		return nil, err
	}
	r := wire.NewReader(b)
	id := readPartition(r)
	es := make([]abortedEntry, c.count)
	for i := range es {
		e := &es[i]
		e.Producer, e.First, e.Last, e.stable = wire.ProducerID(r.I64()), wire.Offset(r.I64()), wire.Offset(r.I64()), wire.Offset(r.I64())
	}
	if r.Err() != nil || id != h.id || chunkOf(es) != c {
		return nil, fmt.Errorf("%s: %w: it does not match the producer snapshot", name, wire.ErrCorrupt)
	}
	return es, nil
}

// An indexCapture is the transaction index as a Checkpoint saw it.
type indexCapture struct {
	view  *txnView
	saved *atomic.Int64
}

// captureIndex drops the entries that retention has passed and captures the rest.
func (l *Log) captureIndex() indexCapture {
	l.forgetAborted(min(l.durableStart, l.firstBase()))
	return indexCapture{l.producers.txns.view, l.producers.txns.index.saved}
}

// writeWith makes the index durable, then the snapshot that refers to it, and
// then removes the index files that are no longer needed.
func (c indexCapture) writeWith(h *home, name string, snapshot []byte) error {
	var kept []wire.Offset
	for es := range slices.Chunk(c.view.aborted, txnIndexEntries) {
		chunk := chunkOf(es)
		kept = append(kept, chunk.first)
		if int64(chunk.last) < c.saved.Load() {
			continue
		}
		b := wire.Append32(wire.Append64(nil, h.id.Topic), h.id.Partition)
		for _, e := range es {
			b = wire.Append64(wire.Append64(wire.Append64(wire.Append64(b, e.Producer), e.First), e.Last), e.stable)
		}
		if err := txnIndexFile.write(h.fs, segmentName(h.path, chunk.first, txnIndexSuffix), b); err != nil {
			return err
		}
		c.saved.Store(int64(chunk.last) + 1)
	}
	if err := snapshotFile.write(h.fs, name, snapshot); err != nil || c.view == noTxns {
		return err
	}
	// A file that cannot be removed is never read, and the next snapshot tries again.
	entries, _ := h.fs.ReadDir(h.path)
	for _, e := range entries {
		if at, ok := parseName(e, txnIndexSuffix); ok && !slices.Contains(kept, at) {
			h.fs.Remove(segmentName(h.path, at, txnIndexSuffix))
		}
	}
	return nil
}
