package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"sync/atomic"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	logSuffix      = ".log"
	offsetSuffix   = index.OffsetSuffix
	timeSuffix     = index.TimeSuffix
	snapshotSuffix = ".producers"
)

// errGone says that a segment was deleted since the view that names it was made.
var errGone = errors.New("segment is deleted")

// A segment is one .log file and its two index files.
//
// What stands above the line is set before a view shows it and then never
// changes, except through atomics. The owner alone uses idx and short.
type segment struct {
	home              *home
	base              wire.Offset
	maxBytes          int64       // SegmentBytes when it was begun or opened, which sizes its index mappings
	final             index.Index // all of a sealed segment, without its recent batches
	aged              int64       // stamp clock when this node sealed or opened it, ms
	begunBy, sealedBy pastTime

	replaced    atomic.Bool                    // by a swap: its file names may belong to another segment
	purged      atomic.Int64                   // it is known to hold no record below this offset
	shortened   atomic.Bool                    // by a truncation; newer views have another segment for its file
	named       atomic.Bool                    // its name in the directory is durable
	synced      atomic.Bool                    // sealed, and every byte of .log is durable
	written     atomic.Int64                   // up to where the last sync had the disk write .log
	flushedTo   atomic.Int64                   // .log is durable at least up to this batch boundary
	journaledTo atomic.Int64                   // likewise, with the help of the journal
	evicted     pagecache.EvictMark            // how much of .log evictOld has dropped
	recent      atomic.Pointer[index.Recent]   // recent batches of the segment sealed last
	rebuilt     atomic.Pointer[index.Index]    // replaces index files that proved bad
	keys        atomic.Pointer[keyState]       // nil until the key index is first used
	unreadable  atomic.Pointer[error]          // why the last attempt to open .log failed
	verified    pagecache.Verified             // the bytes of .log that need no CRC check
	copies      pagecache.Tail                 // of the newest small writes; see keepCopy
	done        func()                         // gives back one take; made once, so that Find allocates nothing
	summary     atomic.Pointer[segmentSummary] // nil unless an incremental compaction pass left one

	idx   [2]vfs.File // the index files while they are written; nil before the first page, and between pages where many logs are open
	made  bool        // they are there, and the next recovery point syncs their names
	short bool        // sealed, but the disk had no room for all of its index
	loose atomic.Bool // sealed, and its index files await an fsync
	slot  slot        // guarded by home.files
}

func newSegment(h *home, base wire.Offset) *segment {
	s := &segment{home: h, base: base, maxBytes: h.options.Load().SegmentBytes, aged: math.MinInt64}
	s.verified.Reset(pagecache.None)
	s.done = func() { h.files.give(s) }
	return s
}

func (s *segment) name(suffix string) string { return segmentName(s.home.path, s.base, suffix) }

func segmentName(dir string, base wire.Offset, suffix string) string {
	return fmt.Sprintf("%s/%020d%s", dir, base, suffix)
}

// seal makes t the whole of s: the rest of the entries and the trailers go to
// the index files. Nothing is fsynced here; the next flush and recovery point do.
func (s *segment) seal(t index.Index) {
	recent := t.TakeRecent()
	s.recent.Store(&recent)
	s.short = s.finishIndexes(&t) != nil
	if !s.short {
		t.MarkWritten()
	}
	s.final = t
}

// unlink removes the segment's files. Readers that hold it keep what they have
// open; nobody can take it any more.
func (s *segment) unlink() error {
	s.closeIndexes()
	s.home.files.forget(s)
	suffixes := []string{keysSuffix, logSuffix, offsetSuffix, timeSuffix} // a purge waits only for the log file
	if !s.home.keys.present.Load() {
		suffixes = suffixes[1:]
	}
	for _, suffix := range suffixes {
		if err := s.home.fs.Remove(s.name(suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// walk calls note with each batch header, and where it stands, from pos, where
// offset next is due, to size, where offset end is. Damage on the way is
// remembered and stepped over.
func (s *segment) walk(f io.ReaderAt, pos int64, next wire.Offset, size int64, end wire.Offset, note func(wire.Batch, int64)) error {
	w := newWalker(f, s.home.id, pos, next, size, scanBytes)
	defer w.close()
	for w.next < end {
		b, err := w.header()
		switch {
		case err == io.EOF, errors.Is(err, wire.ErrCorrupt):
			from := w.next
			found := err != io.EOF && w.resync(end)
			if s.shortened.Load() {
				return errShortened // the missing bytes are no damage
			}
			if !found {
				s.home.damage.add(from, end)
				return nil
			}
			s.home.damage.add(from, w.next)
		case err != nil:
			return err
		default:
			note(b, w.pos)
			w.skip(b)
		}
	}
	return nil
}
