package producer

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// ChunkEntries is the most aborted transactions in one .txnindex file:
//
//	| topicID u64 | partition u32 | for each: producer i64 | first i64 | marker i64 | stable i64 |
//
// All entries are kept in memory, and saved before each snapshot. A file is named
// after its first marker, not after a segment, so compaction and repair can replace
// segments freely. Recovery trusts only the entries that its snapshot lists, and
// finds later ones by replay.
const ChunkEntries = 2048

// A ChunkStore holds the bodies of a log's .txnindex files, by first marker.
type ChunkStore interface {
	ReadChunk(first wire.Offset) ([]byte, error)
	WriteChunk(first wire.Offset, body []byte) error // durable on return
}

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

// LoadAborted reads the chunks that a decoded snapshot lists, except those wholly
// below the offset from. With an error it returns which chunk failed; the caller
// then uses an AbortedScan.
func (p *State) LoadAborted(store ChunkStore, id wire.PartitionID, from wire.Offset) (failed wire.Offset, err error) {
	t := &p.txns
	chunks := t.index.unread
	t.index.unread = nil
	for _, c := range chunks {
		if c.last < from {
			continue
		}
		entries, err := c.read(store, id)
		if err != nil {
			return c.first, err
		}
		v := t.edit()
		v.aborted = append(v.aborted, entries...)
		t.index.saved.Store(int64(c.last) + 1)
	}
	return 0, nil
}

func (c indexChunk) read(store ChunkStore, id wire.PartitionID) ([]abortedEntry, error) {
	b, err := store.ReadChunk(c.first)
	if err != nil {
		return nil, err
	}
	r := wire.NewReader(b)
	owner := statefile.ReadPartition(r)
	entries := make([]abortedEntry, c.count)
	for i := range entries {
		e := &entries[i]
		e.Producer = wire.ProducerID(r.I64())
		e.First = wire.Offset(r.I64())
		e.Last = wire.Offset(r.I64())
		e.stable = wire.Offset(r.I64())
	}
	if r.Err() != nil || owner != id || chunkOf(entries) != c {
		return nil, fmt.Errorf("%w: transaction index %d does not match the producer snapshot", wire.ErrCorrupt, c.first)
	}
	return entries, nil
}

// An AbortedIndex is the aborted transactions at one moment. A checkpoint saves it
// on another goroutine than the owner's.
type AbortedIndex struct {
	view  *TxnView
	saved *atomic.Int64 // shared with indexProgress
}

// AbortedIndex captures the entries that a snapshot encoded now refers to.
func (p *State) AbortedIndex() AbortedIndex { return AbortedIndex{p.txns.view, p.txns.index.saved} }

// Unused reports whether the log has never held a transaction.
func (a AbortedIndex) Unused() bool { return a.view == noTxns }

// Save writes the chunks that have new entries, and returns all chunks still needed.
func (a AbortedIndex) Save(store ChunkStore, id wire.PartitionID) (needed []wire.Offset, err error) {
	for entries := range slices.Chunk(a.view.aborted, ChunkEntries) {
		chunk := chunkOf(entries)
		needed = append(needed, chunk.first)
		if int64(chunk.last) < a.saved.Load() {
			continue
		}
		b := wire.Append32(wire.Append64(nil, id.Topic), id.Partition)
		for _, e := range entries {
			b = wire.Append64(b, e.Producer)
			b = wire.Append64(b, e.First)
			b = wire.Append64(b, e.Last)
			b = wire.Append64(b, e.stable)
		}
		if err := store.WriteChunk(chunk.first, b); err != nil {
			return nil, err
		}
		a.saved.Store(int64(chunk.last) + 1)
	}
	return needed, nil
}

// An AbortedScan rebuilds the aborted transactions from the batches of a log.
type AbortedScan struct {
	below wire.Offset
	found transactions
}

// NewAbortedScan returns a scan that ignores batches at or above an offset.
func NewAbortedScan(below wire.Offset) *AbortedScan {
	return &AbortedScan{below, transactions{view: noTxns}}
}

// Add takes the log's next batch.
func (s *AbortedScan) Add(b wire.Batch) {
	if b.Transactional() && b.BaseOffset() < s.below {
		s.found.apply(b, 0)
		s.found.ended = s.found.ended[:0]
	}
}

// SetAborted installs the result of a scan. The next Save writes every chunk.
func (p *State) SetAborted(s *AbortedScan) {
	p.txns.edit().aborted = s.found.view.aborted
	p.txns.index.saved.Store(0)
}
