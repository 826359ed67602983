package kafka

import (
	"cmp"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

// A gap is a run of offsets that no producer's batch occupies: empty batches, which
// compaction, mirrors and repairs leave, the fork of a promotion or a restore, and an abort
// marker that ends no transaction, such as the one that numbers a transaction of version 1.
// librdkafka 1.6 would take that marker for the end of the producer's next aborted
// transaction, and deliver its records.
//
// A gap before a record is left out. At the end of the log no one form suits all clients:
//
//	                  a control batch  only an empty batch  no batch, below the high watermark
//	kafka-go          delivers it      returns to offset 1  reconnects
//	kafka-python 2.0  delivers it      raises IndexError    stays behind
//	KafkaJS           advances         stays behind         stays behind
//	Java              advances         advances             stays behind
//
// So the first two, called basic readers here, get an empty batch only after a record.
type gap struct {
	from, to wire.Offset // to is exclusive
	epoch    wire.Epoch  // of the leader whose log has it
}

const (
	lastBasicFetch = 10      // kafka-go's version
	maxGaps        = 1 << 16 // that a connection remembers

	// stuckPause keeps a client that stays behind a gap from fetching it in a tight loop.
	stuckPause = 100 * time.Millisecond
)

// isGap needs only the header of b, except for a marker. aborted has the aborted transactions
// that overlap b, and is ascending by Last.
func isGap(b wire.Batch, aborted []wire.AbortedTxn) bool {
	if !b.Control() || !b.Transactional() {
		return b.Count() == 0 || b.Control()
	}
	if m, ok := b.Marker(); !ok || m.Commit {
		return b.Count() == 0
	}
	first, _ := slices.BinarySearchFunc(aborted, wire.AbortedTxn{Last: b.BaseOffset()}, byMarker)
	return !slices.ContainsFunc(aborted[first:], func(a wire.AbortedTxn) bool { return a.Covers(b) })
}

func byMarker(a, b wire.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) }

// isBasicReader judges a client by its request. Those with fetch sessions know control batches.
func isBasicReader(version int16, req *protocol.FetchRequest) bool {
	return version <= lastBasicFetch && req.SessionEpoch == -1
}

// staysInBatches reports whether the client may be kafka-go. That stays after the last record of a
// compressed batch, and would get one that has lost its last records for ever.
func (h *fetchHandler) staysInBatches() bool {
	return h.basicReader && h.header.Version == lastBasicFetch
}

// passedBytes returns the size of the batch at off if that has no record from a position on, which makes it a gap.
func passedBytes(stored io.ReaderAt, off int64, position wire.Offset) int64 {
	read := func(size int) []byte { // the conversion reports an error
		buf := make([]byte, size)
		n, _ := stored.ReadAt(buf, off)
		return buf[:n]
	}
	b, err := wire.ParseHeader(read(wire.HeaderSize))
	if err != nil || b.BaseOffset() >= position || b.Count() == 0 || b.Count() > int(b.LastOffsetDelta()) {
		return 0
	}
	d, last := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}, position
	defer d.Release()
	if b = read(b.Len()); b.Verify() != nil || b.Records(&d, func(r *wire.Record) error { last = r.Offset; return nil }) != nil || last >= position {
		return 0
	}
	return int64(len(b))
}

// gaps holds the gaps at which a connection's client may have stayed.
type gaps map[wire.PartitionID]gap

func (all *gaps) add(id wire.PartitionID, g gap) {
	if *all == nil || len(*all) >= maxGaps {
		*all = gaps{}
	}
	(*all)[id] = g
}

// skip returns where to read for a client at an offset, so that its fetch waits for records.
func (all gaps) skip(id wire.PartitionID, offset wire.Offset) wire.Offset {
	if g, ok := all[id]; ok && g.from == offset {
		return g.to
	}
	return offset
}

// passGaps makes r, the result for a client at the position at, fit for that client.
func (h *fetchHandler) passGaps(r *read, at wire.FetchPartition, req *protocol.FetchRequest) {
	id := r.id()
	known, repeated := h.gaps[id]
	repeated = repeated && known.from == at.Offset
	skipped := repeated && h.basicReader
	if skipped && (r.err != nil || r.Epoch != known.epoch) { // another leader may have records there
		delete(h.gaps, id)
		if r.err == nil || r.Code == wire.CodeOutOfRange {
			r.err = wire.CodeNotLeader
		}
	}
	readFrom := func(offset wire.Offset, maxBytes int64) read {
		positions := []wire.FetchPartition{at}
		positions[0].Offset, positions[0].Epoch = offset, r.Epoch
		f := new(fetcher)
		defer f.release()
		f.Positions, f.MaxBytes = positions, maxBytes
		f.ReadCommitted, f.Rack = req.ReadCommitted, req.Rack
		h.read(f)
		return f.reads[0]
	}
	for r.onlyGap() {
		next := readFrom(r.Next, minSendfileBytes)
		if next.Bytes == 0 {
			break
		}
		r.replace(next)
	}
	if !h.basicReader && r.onlyGap() {
		r.stuck = repeated
		h.gaps.add(id, gap{at.Offset, r.Next, r.Epoch})
	}
	if !h.basicReader || r.err != nil {
		return
	}
	// Clients drop the records below their position, so the batch before the gap can
	// precede the empty one. kafka-go would ask for both again and again.
	advances := h.header.Version < lastBasicFetch
	if advances && r.onlyGap() && at.Offset > r.LogStart && !skipped {
		h.gaps.add(id, gap{at.Offset, r.Next, r.Epoch})
		again := readFrom(at.Offset-1, wire.DefaultMaxBatch)
		if again.err == nil && again.records.hasRecords && again.Next >= r.Next {
			r.replace(again)
			return
		}
		again.records.release()
	}
	switch {
	case r.onlyGap():
		r.records.release()
		h.gaps.add(id, gap{at.Offset, r.Next, r.Epoch})
		r.endAt(at.Offset)
	case r.Bytes == 0:
		r.endAt(at.Offset)
	case !advances:
		r.endAt(r.records.end)
	}
}

// onlyStuck reports whether the reads hold no batch that would move the client on.
func onlyStuck(reads []read) bool {
	return !slices.ContainsFunc(reads, func(r read) bool { return r.records.size > 0 && !r.stuck })
}

func (r *read) onlyGap() bool { return r.err == nil && r.Bytes > 0 && !r.records.hasRecords }

func (r *read) replace(other read) {
	r.records.release()
	*r = other
}

// endAt lowers the bounds that r has reached to an offset after which it found no record.
func (r *read) endAt(offset wire.Offset) {
	if r.Committed == r.Next {
		r.Committed = offset
	}
	if r.Stable == r.Next {
		r.Stable = offset
	}
}
