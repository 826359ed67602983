package storage

import (
	"fmt"
	"path"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Two empty files in a replica's folder carry its trust across restarts.
const (
	distrustName = "untrusted" // records may be missing, and the controller has not been told
	syncModeName = "sync-mode" // only flushed records were counted as replicated
)

// CreateReplica is Create for a replicated partition. Unless trusted, the empty
// log may stand in for one that was lost. sync says whether it will run in sync mode.
func (d *Dir) CreateReplica(topic string, id wire.PartitionID, o Options, trusted, sync bool, now mem.Now) (*Log, error) {
	var markers []string
	if !trusted {
		markers = append(markers, distrustName)
	}
	if sync {
		markers = append(markers, syncModeName)
	}
	l, err := d.create(topic, id, o, markers, now)
	if err == nil {
		l.replica = replicaState{on: true, trusted: trusted, markedSync: sync}
		l.home.newest.on.Store(sync)
	}
	return l, err
}

// OpenReplica is Open for a replicated partition. It also decides whether the log
// is Trusted. sync says whether it will run in sync mode.
func (d *Dir) OpenReplica(topic string, id wire.PartitionID, o Options, sync bool, now mem.Now) (*Log, error) {
	l, err := d.Open(topic, id, o, now)
	if err != nil {
		return nil, err
	}
	r := &l.replica
	r.on, r.highWatermark = true, l.report.Committed
	r.trusted = r.trusted && (r.markedSync || !d.isSuspect())
	l.home.newest.on.Store(sync)
	if r.markedSync && !sync {
		r.markedSync = false
		err = l.MarkSync(false)
	} else {
		err = l.markNewest(l.View(), l.flush.cuts.Load())
	}
	if err != nil {
		l.release()
		return nil, d.settle(fmt.Errorf("open partition %v: %w", id, err))
	}
	return l, nil
}

// Trusted reports whether the log, when it was opened, had every record that it
// had counted as replicated. That needs a clean stop, an unchanged boot or sync
// mode, and a recovery that found nothing missing and cut at most what an interrupted
// append or a power cut leaves of records that were not synced.
func (l *Log) Trusted() bool { return l.replica.trusted }

// MarkedSync reports whether the log had the mark of MarkSync when it was opened.
func (l *Log) MarkedSync() bool { return l.replica.markedSync }

// MarkSync durably records whether only flushed records count as replicated. The
// caller sets the mark after entering sync mode and removes it before leaving. It
// may run beside the owner.
func (l *Log) MarkSync(on bool) error {
	l.home.newest.on.Store(on)
	if on {
		if _, err := l.Flush(); err != nil {
			return err
		}
	}
	return l.home.setMarker(syncModeName, on)
}

// MarkSync is Log.MarkSync(true) for a log that is not open yet, and that has only ever run in sync mode.
func (d *Dir) MarkSync(found FoundPartition) error {
	h := home{fs: d.fs, path: found.Path}
	return d.settle(d.withReserve(func() error { return h.setMarker(syncModeName, true) }))
}

// ClearDistrust is called once the controller knows that the log was not
// Trusted. It may run beside the owner.
func (l *Log) ClearDistrust() error {
	if _, err := l.home.fs.Stat(path.Join(l.home.path, distrustName)); notExist(err) {
		return nil
	}
	return l.home.setMarker(distrustName, false)
}

func (h *home) setMarker(name string, present bool) error {
	name = path.Join(h.path, name)
	if present {
		if err := writeSynced(h.fs, name, vfs.Create, nil); err != nil {
			return err
		}
	} else if err := h.fs.Remove(name); err != nil && !notExist(err) {
		return err
	}
	return syncDir(h.fs, h.path)
}

// distrust precedes a cut that may remove counted records: after the cut, a
// second recovery would find nothing wrong.
func (r *recovery) distrust() error {
	if !r.in.Replica {
		return nil
	}
	r.has[distrustName] = 0
	return r.in.WithReserve(func() error { return r.log.home.setMarker(distrustName, true) })
}

// checkLastSegment distrusts a replica whose newest segment file is gone, even if no
// recovery point names it. A segment is sealed only after the next one exists, so
// the last file is not a sealed one. A power cut can break that order.
func (r *recovery) checkLastSegment() error {
	if !r.in.Replica || r.in.Reopened {
		return nil
	}
	if n := len(r.found); n > 0 {
		if !r.in.Warm || r.in.Clean != nil {
			return nil
		}
		if !r.hadSuccessor(r.found[n-1]) {
			return nil
		}
	}
	return r.distrust()
}

// onlyPrepared reports whether the files from number i on, if any, are what an
// interrupted append created for its rolls: empty, and after an unsealed segment.
func (r *recovery) onlyPrepared(i int) bool {
	if i == len(r.found) {
		return true
	}
	if i == 0 || slices.ContainsFunc(r.found[i:], func(f foundLog) bool { return f.size > 0 }) {
		return false
	}
	return !r.hadSuccessor(r.found[i-1])
}

// hadSuccessor reports whether the index trailers of f prove that a segment followed it.
func (r *recovery) hadSuccessor(f foundLog) bool {
	_, sealed := r.readTrailers(newSegment(r.log.home, f.base), f.size)
	return sealed && !r.in.CacheLost
}

// endsInsideBatch reports whether the active file, of size bytes, ends within the
// batch that follows the tail, as an interrupted append leaves it.
func (r *recovery) endsInsideBatch(size int64) bool {
	left := size - r.log.tail.Size()
	if left < wire.HeaderSize {
		return true
	}
	b := r.headerAfterTail()
	return b != nil && int64(b.Len()) > left
}

// headerAfterTail returns the header that continues the active file's tail, or nil.
func (r *recovery) headerAfterTail() wire.Batch {
	head := make([]byte, wire.HeaderSize)
	if n, _ := r.log.file.ReadAt(head, r.log.tail.Size()); n < len(head) {
		return nil
	}
	if b, err := wire.ParseHeader(head); err == nil && b.BaseOffset() == r.log.tail.End() {
		return b
	}
	return nil
}

// onlyUnsyncedFollows reports whether the bad bytes after the tail of the active file, number i
// of those found, are what an interrupted append or a power cut leaves.
func (r *recovery) onlyUnsyncedFollows(i int) (bool, error) {
	size := r.found[i].size
	switch {
	case !r.mayLackUnsynced():
		return r.onlyPrepared(i+1) && r.endsInsideBatch(size), nil
	case r.endsInsideBatch(size):
		return true, nil
	}
	return r.hasUnwrittenSector(size)
}

// mayLackUnsynced reports whether a lost page cache explains missing bytes above the
// recovery point. If the points were lost, anything may lie above.
func (r *recovery) mayLackUnsynced() bool {
	return r.in.CacheLost && (r.in.Point != nil || r.in.Untrimmed)
}

// hasUnwrittenSector reports whether the batch that follows the tail reads as zeros in one
// of its sectors. A file system may store a file's size before its data, and that in any order.
func (r *recovery) hasUnwrittenSector(size int64) (bool, error) {
	const sectorBytes = 512
	from := r.log.tail.Size()
	to := from + wire.HeaderSize
	if b := r.headerAfterTail(); b != nil {
		to = from + int64(b.Len())
	}
	for from < min(to, size) {
		next := min(from-from%sectorBytes+sectorBytes, size)
		if zeros, err := onlyZeros(r.log.file, from, next); zeros || err != nil {
			return zeros, err
		}
		from = next
	}
	return false, nil
}

func (r *recovery) judgeTrust() {
	if _, due := r.has[replayName]; due {
		r.log.replayPhase = replayDue
	}
	_, distrusted := r.has[distrustName]
	_, r.log.replica.markedSync = r.has[syncModeName]
	_, r.log.replica.markedBackfill = r.has[backfillName]
	r.log.replica.trusted = !distrusted && r.log.report.Lost == 0 && r.log.home.damage.within(r.log.start, r.log.tail.End()) == nil
}
