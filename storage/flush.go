package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A flusher is what flushes, which run beside the owner, know of a log.
type flusher struct {
	flushed atomic.Int64          // everything below this offset is durable
	durable atomic.Pointer[View]  // the newest view that is durable, perhaps through the journal
	cuts    atomic.Int64          // how often the log was truncated
	failed  atomic.Pointer[error] // the first fsync that failed; final
	again   atomic.Bool           // the last recovery point came to nothing
	epochs  atomic.Int64          // the last epochs.asked that a Checkpoint has recorded
	removed atomic.Int64          // a Checkpoint has removed the producer snapshots below this offset
}

func (x *flusher) err() error {
	if e := x.failed.Load(); e != nil {
		return *e
	}
	return nil
}

// raise notes that all below end is durable, unless the log was cut since.
func (x *flusher) raise(end wire.Offset, cuts int64) {
	for {
		old := x.flushed.Load()
		if old >= int64(end) || x.cuts.Load() != cuts || x.flushed.CompareAndSwap(old, int64(end)) {
			return
		}
	}
}

// Flush makes everything durable that was appended before it started, the names
// of new segments included, and returns the offset below which all is. It may
// run beside appends. After a failure, which wraps ErrSync and is final, it
// always fails: no later fsync can prove what the first one lost. A Shortage is
// not such a failure.
func (l *Log) Flush() (wire.Offset, error) {
	cuts := l.flush.cuts.Load()
	v := l.View()
	if err := l.flush.err(); err != nil {
		return l.Flushed(), err
	}
	if l.Flushed() >= v.End() && v.active.named.Load() && !v.unmarked() {
		return l.Flushed(), nil
	}
	l.next.preallocate(v)
	err := v.sync()
	if err == nil {
		err = l.markNewest(v, cuts)
	}
	if noDescriptors(err) {
		return l.Flushed(), fmt.Errorf("flush %s: %w", l.home.path, noRoom(err))
	} else if err != nil {
		err = fmt.Errorf("flush %s: %w: %w", l.home.path, ErrSync, err)
		l.flush.failed.CompareAndSwap(nil, &err)
		return l.Flushed(), err
	}
	l.flush.noteDurable(v)
	l.flush.raise(v.End(), cuts)
	v.evictOld()
	return v.End(), nil
}

// Flushed returns the offset below which the segment files are durable; the Journal
// may hold more. Any goroutine may ask.
func (l *Log) Flushed() wire.Offset { return wire.Offset(l.flush.flushed.Load()) }

// FlushLogs is Flush of many logs of the directory by one call for the whole file
// system they lie on, however many they are. It returns for each the offset
// below which all is durable, -1 for one whose own Flush has to tell.
// The call waits for whatever else is written to that file system.
//
// If it returns false nothing is known to be durable, it always will, and each log
// has to be flushed by itself: only that tells which has failed, if any. The file
// system tells an error once. The file it stands for may be of a log that is not
// among these, and whose lost pages a later call would call durable.
//
// The logs need not be held during that call. Afterwards claim is asked for each index.
// If it returns false, that log may have been edited or closed, and its end is -1.
func (d *Dir) FlushLogs(logs []*Log, claim func(i int) bool) (ends []wire.Offset, ok bool) {
	if d.mayMerge() {
		writeLogsGently(logs)
	}
	flushes := make([]mergedFlush, len(logs))
	for i, l := range logs {
		flushes[i] = l.beginMergedFlush()
	}
	ok = d.syncVolume()
	ends = make([]wire.Offset, len(logs))
	for i, l := range logs {
		ends[i] = -1
		if claim(i) && ok {
			ends[i] = l.endMergedFlush(flushes[i])
		}
	}
	return ends, ok
}

// A mergedFlush is what a syncfs that starts later covers of a log.
type mergedFlush struct {
	cuts int64
	view *View
}

func (l *Log) beginMergedFlush() mergedFlush { return mergedFlush{l.flush.cuts.Load(), l.View()} }

// endMergedFlush follows a successful syncfs. It returns the offset below which the log is durable,
// or -1 if only its own Flush can tell.
func (l *Log) endMergedFlush(f mergedFlush) wire.Offset {
	v := f.view
	if l.flush.err() != nil || v.unmarked() {
		return -1
	}
	v.synced(v.unsynced())
	l.flush.noteDurable(v)
	l.flush.raise(v.End(), f.cuts)
	v.evictOld()
	return v.End()
}

// WorthSyncfs reports whether one syncfs can replace the fsyncs of so many logs, and adds little
// to write for each, given the directory's dirtyBytes.
func (d *Dir) WorthSyncfs(logs int, dirtyBytes int64) bool {
	return dirtyBytes <= int64(logs)*maxDirtyBytesPerFsync && d.mayMerge()
}

// mayMerge reports whether syncVolume can succeed.
func (d *Dir) mayMerge() bool { return d.volume != nil && !d.doubted.Load() }

// syncVolume reports whether it has made the whole file system durable; see FlushLogs. Calls take
// turns, since of two that overlap only one would get an error that concerns both.
func (d *Dir) syncVolume() bool {
	if d.volume == nil {
		return false
	}
	d.syncing <- struct{}{}
	defer func() { <-d.syncing }()
	if d.doubted.Load() || d.Failed() != nil {
		return false
	}
	err := d.volume.Sync()
	d.doubted.Store(err != nil)
	return err == nil
}

// unsynced returns the segments that may not be durable yet, the oldest first.
func (v *View) unsynced() []*segment {
	from := len(v.sealed)
	for from > 0 && !v.sealed[from-1].synced.Load() {
		from--
	}
	return append(slices.Clone(v.sealed[from:]), v.active)
}

// synced notes that segments are durable with their names.
func (v *View) synced(fresh []*segment) {
	raise(&v.active.flushedTo, v.tail.Size())
	for _, s := range fresh {
		s.named.Store(true)
		if s != v.active {
			s.synced.Store(true)
			v.home.files.unpin(s)
		}
	}
}

// sync fsyncs all of v that is not durable yet, oldest first, then the names.
func (v *View) sync() error {
	fresh := v.unsynced()
	names := false
	for _, s := range fresh {
		if err := s.sync(); err != nil {
			return err
		}
		names = names || !s.named.Load()
	}
	if names && !mem.Mutant("no directory fsync on roll") {
		if err := v.home.fs.SyncDir(v.home.path); err != nil {
			return err
		}
	}
	v.synced(fresh)
	return nil
}

// sync makes .log durable. What is much it has written piece by piece first, so
// that no call takes long for the amount alone.
func (s *segment) sync() error {
	f, err := s.home.files.take(s)
	if err == errGone {
		return nil
	}
	if err != nil {
		return err
	}
	defer s.done()
	return s.home.syncs.do(func() error {
		size, err := s.writeAhead(f)
		if err == nil {
			err = syncFile(f)
		}
		if err == nil {
			s.hasWritten(size)
		}
		return err
	})
}

// writeAhead has the disk write most of what a sync would have to, and again what
// was appended meanwhile, as often as it has become much. It returns the size of
// the file that it found last.
func (s *segment) writeAhead(f vfs.File) (size int64, err error) {
	for range 8 {
		if size, err = f.Size(); err != nil {
			return 0, err
		}
		from := min(s.written.Load(), size)
		if size-from <= aheadFrom {
			return size, nil
		}
		for begun := (pagecache.Span{From: from, To: from}); begun.From < size; {
			last := begun
			begun = pagecache.Span{From: last.To, To: min(last.To+pieceBytes, size)}
			err := writeRange(f, begun, false) // the next, while the disk writes the last
			if err == nil {
				err = writeRange(f, last, true)
			}
			switch {
			case errors.Is(err, errors.ErrUnsupported):
				return size, nil
			case err != nil:
				return 0, err
			}
		}
		s.hasWritten(size)
	}
	return size, nil
}

// hasWritten notes that the disk has written .log up to size.
func (s *segment) hasWritten(size int64) { raise(&s.written, size) }
