package storage

import (
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/pagecache"
)

// This file applies pagecache.Preallocator to the active segment. Unused space is
// freed when a segment is sealed, when the log is idle, and when it is closed.

// Space implements pagecache.Disk.
func (h *home) Space() (total, free int64, err error) { return h.fs.Space(h.path) }

// growth describes the active segment x of a log last appended to at lastAppend.
func growth(o *Options, x *index.Index, lastAppend int64) pagecache.Growth {
	return pagecache.Growth{Size: x.Size(), Millis: lastAppend - x.FirstAppend(), SegmentBytes: o.SegmentBytes, Synced: o.Synced}
}

// Steady reports whether appending n bytes is likely to need only plain writes.
// Creating a segment or index files, or allocating space, goes through the file
// system's journal and can wait there for other files' fsyncs. The owner calls it.
func (l *Log) Steady(n int64) bool {
	end := l.tail.Size() + n
	return end <= l.o.SegmentBytes &&
		!l.space.Due(growth(&l.o, &l.tail, l.newest), end) &&
		(l.active.made || int64(l.tail.Pending().Len())+n/l.home.every+1 < index.PageEntries)
}

// releaseUnused frees the preallocated space of the active file. Only in a synced
// log does that change the file's length, so only there must it succeed and be durable.
func (l *Log) releaseUnused() error {
	if l.space.ShouldTruncate(growth(&l.o, &l.tail, l.newest)) {
		err := l.file.Truncate(l.tail.Size())
		if err == nil && l.o.Synced {
			err = l.home.syncs.file(l.file)
		}
		if err != nil && l.o.Synced {
			return err
		}
	}
	l.space.Truncated()
	return nil
}

// Rest frees preallocated disk space if nothing was appended since the last call.
// The owner calls it every few seconds.
func (l *Log) Rest() {
	idle := l.tail.End() == l.seen
	l.seen = l.tail.End()
	if !idle || l.o.Synced || l.broken != nil {
		return
	}
	l.next.discard()
	l.space.ReleaseIdle(l.file, growth(&l.o, &l.tail, l.newest))
}

// releaseSpace frees what a process that did not stop cleanly may have preallocated
// beyond the end of the active file. A small first segment never has any.
func (r *recovery) releaseSpace(f foundLog) error {
	if r.in.Clean != nil || r.log.o.Synced || f.base == 0 && f.size < growth(&r.log.o, &r.log.tail, r.log.newest).Step() {
		return nil
	}
	if r.log.file.Truncate(f.size) != nil {
		return nil // this only costs space
	}
	return syncFile(r.log.file)
}
