package storage

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/wire"
)

// A syncfs also waits for all other writes to the file system. It must replace many
// fsyncs, and add little to write for each.
const (
	minSegmentsForSyncfs  = 32
	maxDirtyBytesPerFsync = maxJournalEntry
)

// A journalFile is one of a Journal's two files. The holder of its token owns it.
type journalFile struct {
	name string
	file File // nil before it is created; set under Journal.mu

	size     int64  // bytes written ahead
	used     int64  // where the next round goes
	touched  int64  // only zeros follow
	endRound uint64 // its rounds lie below; set when it stops being active

	segments []*segment // that its live rounds have copies of
	tracked  map[*segment]bool
	shared   int // segments that syncShare has removed from those

	// oldest has the base of each log's oldest segment of which the file may hold
	// bytes, even in retired rounds. Journal.mu guards it.
	oldest map[wire.PartitionID]wire.Offset
}

func (f *journalFile) fits(body int64) bool { return f.used+journal.RoundSize(body) <= f.size }

// track precedes the write of an entry for s.
func (f *journalFile) track(s *segment) {
	if f.tracked[s] {
		return
	}
	f.tracked[s] = true
	f.segments = append(f.segments, s)
	if !f.holds(s.home.id, s.base) {
		f.oldest[s.home.id] = s.base
	}
}

// holds reports whether the file may have bytes of a segment that begins below an offset.
func (f *journalFile) holds(id wire.PartitionID, below wire.Offset) bool {
	base, ok := f.oldest[id]
	return ok && base < below
}

func (f *journalFile) append(round []byte) error {
	at := f.used
	f.used += int64(len(round))
	f.touched = max(f.touched, f.used)
	if _, err := f.file.WriteAt(round, at); err != nil || mem.Mutant("journal round not synced") {
		return err
	}
	return syncFile(f.file)
}

// zero durably writes zeros. Blocks that were only allocated would make each round
// wait for a change of the file's metadata.
func (f *journalFile) zero(from, to int64) error {
	const chunkBytes = 64 << 10
	buf := buffers.Get(chunkBytes)
	defer buf.Release()
	clear(buf.B)
	for ; from < to; from += chunkBytes {
		if _, err := f.file.WriteAt(buf.B[:min(chunkBytes, to-from)], from); err != nil {
			return err
		}
	}
	return syncFile(f.file)
}

// retire makes the file's rounds needless, and extends it to size bytes.
func (f *journalFile) retire(size int64) error {
	if err := f.syncSegments(); err != nil {
		return err
	}
	if size > f.size {
		if err := f.zero(f.size, size); err != nil {
			return err
		}
	}
	if _, err := f.file.WriteAt(journal.Header(size, f.endRound), 0); err != nil {
		return err
	}
	f.size, f.used = size, journal.PageSize
	return syncFile(f.file)
}

// syncShare fsyncs larger segments until so large a share of them is done, and reports whether more are left.
// If all are due at once, it leaves them to the faster ways.
func (f *journalFile) syncShare(share float64) (more bool) {
	isLarge := func(s *segment) bool {
		x := s.unwritten(s.journaledTo.Load())
		return s.needsJournal() && x.To-x.From >= minGentleBytes
	}
	large := slices.DeleteFunc(slices.Clone(f.segments), func(s *segment) bool { return !isLarge(s) })
	due := int(share*float64(f.shared+len(large))) - f.shared
	if due >= len(large) {
		return false
	}
	defer f.dropUntracked()
	for _, s := range large[:max(due, 0)] {
		if s.syncJournaled() != nil {
			return false
		}
		f.tracked[s] = false
		f.shared++
	}
	return true
}

func (f *journalFile) dropUntracked() {
	f.segments = slices.DeleteFunc(f.segments, func(s *segment) bool { return !f.tracked[s] })
}

// syncTogether is Journal.SyncTogether for the holder of f's token.
func (f *journalFile) syncTogether(d *Dir, dirtyBytes int64) (segments int) {
	due := slices.DeleteFunc(slices.Clone(f.segments), func(s *segment) bool { return !s.needsJournal() })
	if len(due) < minSegmentsForSyncfs || !d.WorthSyncfs(len(due), dirtyBytes) {
		return 0
	}
	writeGently(f.unwritten())
	if !d.syncVolume() {
		return 0
	}
	// A log whose own fsync has failed may have lost pages that now count as clean.
	if slices.ContainsFunc(due, func(s *segment) bool { return s.home.syncs.do(func() error { return nil }) != nil }) {
		return 0
	}
	f.segments, f.tracked = nil, map[*segment]bool{}
	return len(due)
}

// unwritten returns what the disk may still have to write of the file's segments.
func (f *journalFile) unwritten() (all []extent) {
	for _, s := range f.segments {
		if s.needsJournal() {
			all = append(all, s.unwritten(s.journaledTo.Load()))
		}
	}
	return all
}

// startWrites precedes the fsyncs of the segments, so that the file system can commit them together.
func (f *journalFile) startWrites() {
	writeGently(f.unwritten())
	for _, x := range f.unwritten() {
		x.Segment.(*segment).home.writeBack(x, false) // the fsync reports a failure
	}
}

// syncApart is Journal.SyncApart for the holder of f's token.
func (f *journalFile) syncApart(workers int) {
	f.startWrites()
	var next atomic.Int64
	var wg sync.WaitGroup
	synced := make([]bool, len(f.segments))
	for range min(workers, len(f.segments)) {
		wg.Go(func() {
			defer func() { _ = recover() }() // Maintain meets it again, on a goroutine that fails the directory
			for i := int(next.Add(1)) - 1; i < len(f.segments); i = int(next.Add(1)) - 1 {
				synced[i] = f.segments[i].syncJournaled() == nil
			}
		})
	}
	wg.Wait()
	for i, s := range f.segments {
		f.tracked[s] = !synced[i]
	}
	f.dropUntracked()
}

func (f *journalFile) syncSegments() error {
	f.startWrites()
	for _, s := range f.segments {
		if err := s.syncJournaled(); err != nil {
			return err
		}
	}
	f.segments, f.tracked = nil, map[*segment]bool{}
	return nil
}

// needsJournal reports whether some bytes of s are durable only in the journal.
func (s *segment) needsJournal() bool {
	return !s.synced.Load() && s.flushedTo.Load() < s.journaledTo.Load()
}

func (s *segment) syncJournaled() error {
	if !s.needsJournal() || mem.Mutant("journal retired before its segments") {
		return nil
	}
	f, err := s.home.files.take(s)
	if err == nil {
		defer s.done()
		return s.home.syncs.file(f)
	}
	// A broken log has closed the file without a flush, or an append was undone.
	f, err = s.home.fs.Open(s.name(logSuffix), ReadWrite)
	if err != nil {
		return err
	}
	defer f.Close()
	return s.home.syncs.file(f)
}
