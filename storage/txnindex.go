package storage

import (
	"slices"

	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

const txnIndexSuffix = ".txnindex"

// ReadChunk implements producer.ChunkStore.
func (h *home) ReadChunk(first wire.Offset) ([]byte, error) {
	return readState(statefile.TxnIndexFile, h.fs, segmentName(h.path, first, txnIndexSuffix))
}

// WriteChunk implements producer.ChunkStore.
func (h *home) WriteChunk(first wire.Offset, body []byte) error {
	return writeState(statefile.TxnIndexFile, h.fs, segmentName(h.path, first, txnIndexSuffix), body)
}

// writeSnapshot makes the transaction index durable, then the producer snapshot
// that refers to it, and then removes the index files that are no longer needed.
func (h *home) writeSnapshot(name string, snapshot []byte, aborted producer.AbortedIndex) error {
	needed, err := aborted.Save(h, h.id)
	if err != nil {
		return err
	}
	if err := writeState(statefile.SnapshotFile, h.fs, name, snapshot); err != nil || aborted.Unused() {
		return err
	}
	// A file that cannot be removed is never read, and the next snapshot tries again.
	entries, _ := h.fs.ReadDir(h.path)
	for _, e := range entries {
		if at, ok := parseName(e, txnIndexSuffix); ok && !slices.Contains(needed, at) {
			h.fs.Remove(segmentName(h.path, at, txnIndexSuffix))
		}
	}
	return nil
}
