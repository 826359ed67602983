package storage

import (
	"cmp"
	"errors"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A journalFile is one of a Journal's two files. Journal.mu guards it while it takes rounds
// or is free to. Otherwise the holder of Journal.maintaining owns all but logs and order.
type journalFile struct {
	name string

	// Each lane has its own descriptor, since Linux reports a write error once to each.
	// They are nil before the file is created, and are set under Journal.mu.
	handles [journalLanes]vfs.File

	size     int64  // bytes written ahead
	zeroed   int64  // at least size; WriteShare has extended the file so far
	used     int64  // where the next round goes
	touched  int64  // only zeros follow
	endRound uint64 // its rounds lie below; set when it stops being active
	filled   bool   // that was for lack of space
	paced    int64  // bytes that WriteShare has written of its segments since

	logs     map[wire.PartitionID]*logCopies // those of which it may hold bytes, even in retired rounds
	released bool                            // one of them is
	order    []*logCopies                    // those with entries since the last retirement, by their first
}

// logCopies describe the entries of one log in one file.
type logCopies struct {
	segments []segmentCopies // oldest first
	released bool            // some entries are of bytes that the log no longer has
	inOrder  bool            // it is in journalFile.order
}

// segmentCopies describe the entries of one segment in one file.
type segmentCopies struct {
	base  wire.Offset
	round uint64        // of the newest entry
	live  copiedSegment // zero once they are retired
}

// A copiedSegment is a segment that needs a journal file until it is synced up to a position.
type copiedSegment struct {
	*segment
	to int64
}

func newJournalFile(name string) *journalFile {
	return &journalFile{name: name, logs: map[wire.PartitionID]*logCopies{}}
}

func (f *journalFile) fits(body int64) bool { return f.used+journal.RoundSize(body) <= f.size }

// reserve returns the position of the next round.
func (f *journalFile) reserve(body int64) int64 {
	at := f.used
	f.used += journal.RoundSize(body)
	f.touched = max(f.touched, f.used)
	return at
}

// track precedes the write of a round with an entry that ends at a position of s.
func (f *journalFile) track(s *segment, to int64, round uint64) {
	c := f.logs[s.home.id]
	if c == nil {
		c = new(logCopies)
		f.logs[s.home.id] = c
	}
	if !c.inOrder {
		c.inOrder = true
		f.order = append(f.order, c)
	}
	if n := len(c.segments); n > 0 && c.segments[n-1].base == s.base && cmp.Or(c.segments[n-1].live.segment, s) == s {
		c.segments = c.segments[:n-1]
	}
	c.segments = append(c.segments, segmentCopies{s.base, round, copiedSegment{s, to}})
}

// holds reports whether there are entries, from a round on, of a segment that begins below an offset.
func (c *logCopies) holds(below wire.Offset, fromRound uint64) bool {
	return slices.ContainsFunc(c.segments, func(s segmentCopies) bool { return s.base < below && s.round >= fromRound })
}

// forgetLogs follows the end of all the file's entries.
func (f *journalFile) forgetLogs() {
	clear(f.logs)
	f.order, f.released = nil, false
}

// zero durably writes zeros. Blocks that were only allocated would make each round
// wait for a change of the file's metadata.
func (f *journalFile) zero(from, to int64) error {
	if err := f.writeZeros(from, to); err != nil {
		return err
	}
	return syncFile(f.handles[0])
}

// writeZeros waits for the disk to take each piece, since rounds would queue up behind one large write.
func (f *journalFile) writeZeros(from, to int64) error {
	const chunkBytes = 64 << 10
	buf := buffers.Get(chunkBytes)
	defer buf.Release()
	clear(buf.B)
	file, dirty := f.handles[0], pagecache.Span{From: from, To: from}
	for dirty.To < to {
		n, err := file.WriteAt(buf.B[:min(chunkBytes, to-dirty.To)], dirty.To)
		if err != nil {
			return err
		}
		if dirty.To += int64(n); dirty.To-dirty.From >= maxGentleBytes/2 || dirty.To == to {
			if err := writeRange(file, dirty, true); err != nil && err != errors.ErrUnsupported {
				return err
			}
			dirty.From = dirty.To
		}
	}
	return nil
}

// reset makes the file's rounds needless, and extends it to size bytes. Their segments are synced.
func (f *journalFile) reset(size int64) error {
	if size > f.size {
		if err := f.zero(f.zeroed, size); err != nil {
			return err
		}
	}
	if _, err := f.handles[0].WriteAt(journal.Header(size, f.endRound), 0); err != nil {
		return err
	}
	f.size, f.zeroed, f.used, f.filled, f.paced = size, size, journal.PageSize, false, 0
	return syncFile(f.handles[0])
}

// needsJournal reports whether some of the copied bytes are durable only in the journal.
func (c copiedSegment) needsJournal() bool { return !c.synced.Load() && c.flushedTo.Load() < c.to }

// appendUnsynced appends the log's segments that need the file.
func (c *logCopies) appendUnsynced(dst []copiedSegment) []copiedSegment {
	for _, copies := range c.segments {
		if s := copies.live; s.segment != nil && s.needsJournal() {
			dst = append(dst, copiedSegment{s.segment, max(s.to, s.journaledTo.Load())})
		}
	}
	return dst
}

// unwritten returns what the disk may still have to write of segments.
func unwritten(segments []copiedSegment) []extent {
	all := make([]extent, len(segments))
	for i, s := range segments {
		all[i] = s.unwritten(s.to)
	}
	return all
}

// syncCopied fsyncs segments side by side.
func (j *Journal) syncCopied(segments []copiedSegment) error {
	if len(segments) > 1 { // so that the file system can commit them together
		writeGently(unwritten(segments), j.nearlyFull)
		for i, x := range unwritten(segments) {
			segments[i].home.writeBack(x, false) // the fsync reports a failure
		}
	}
	return inParallel(j.workers, len(segments), func(i int) error { return segments[i].sync() })
}

// syncTogether makes segments durable by one syncfs, and reports whether it has.
func (j *Journal) syncTogether(segments []copiedSegment) bool {
	writeGently(unwritten(segments), j.nearlyFull)
	if !j.dir.syncVolume() {
		return false
	}
	// A log whose own fsync has failed may have lost pages that now count as clean.
	if slices.ContainsFunc(segments, func(s copiedSegment) bool { return s.home.syncs.do(func() error { return nil }) != nil }) {
		return false
	}
	for _, s := range segments {
		raise(&s.flushedTo, s.to)
	}
	return true
}

func (c copiedSegment) sync() error {
	if !c.needsJournal() || mem.Mutant("journal retired before its segments") {
		return nil
	}
	f, err := c.home.files.take(c.segment)
	if err == nil {
		defer c.done()
	} else {
		// A broken log has closed the file without a flush, or an append was undone.
		f, err = c.home.fs.Open(c.name(logSuffix), vfs.ReadWrite)
		if err != nil && !c.needsJournal() {
			return nil // it was synced and removed meanwhile
		}
		if err != nil {
			return err
		}
		defer f.Close()
	}
	if err := c.home.syncs.file(f); err != nil {
		return err
	}
	raise(&c.flushedTo, c.to)
	return nil
}
