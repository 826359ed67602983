package storage

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const newestPrefix = "newest-" // followed by a segment's base offset

// A newestMarker is an empty file that names the newest segment of a replica in sync
// mode. Without it, a log that has lost that segment looks like one whose roll a power
// cut undid. It is created once the segment's name is durable, and before a flush
// reports a record of the segment. It is safe for concurrent use.
type newestMarker struct {
	on   atomic.Bool
	base atomic.Int64 // of the marked segment; 0: none

	mu    sync.Mutex    // held during a change
	files []wire.Offset // the markers that may exist, ascending
}

func newestName(base wire.Offset) string { return fmt.Sprintf("%s%020d", newestPrefix, base) }

// load takes in the markers among the sorted entries of a log's folder.
func (m *newestMarker) load(entries []vfs.Entry) {
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name, newestPrefix)
		if base, err := strconv.ParseInt(digits, 10, 64); ok && err == nil {
			m.files = append(m.files, wire.Offset(base))
			m.base.Store(base)
		}
	}
}

// unmarked reports whether the active segment still needs its marker.
func (v *View) unmarked() bool {
	m := &v.home.newest
	return m.on.Load() && m.base.Load() < int64(v.active.base)
}

// markNewest marks the active segment of v, whose name is durable, unless the log was
// cut since the count cuts was read.
func (l *Log) markNewest(v *View, cuts int64) error {
	if !v.unmarked() {
		return nil
	}
	h, m, base := l.home, &l.home.newest, v.active.base
	m.mu.Lock()
	defer m.mu.Unlock()
	if !v.unmarked() || l.flush.cuts.Load() != cuts {
		return nil
	}
	f, err := h.fs.Open(path.Join(h.path, newestName(base)), vfs.Create)
	if isDiskFull(err) {
		return nil // a full disk must not fail a flush; the next one tries again
	}
	if err != nil {
		return err
	}
	f.Close()
	if at, found := slices.BinarySearch(m.files, base); !found {
		m.files = slices.Insert(m.files, at, base)
	}
	if err := syncDir(h.fs, h.path); err != nil {
		return err
	}
	m.base.Store(int64(base))
	m.files = slices.DeleteFunc(m.files, func(old wire.Offset) bool {
		return old < base && h.fs.Remove(path.Join(h.path, newestName(old))) == nil
	})
	return nil
}

// unmarkAbove durably removes the markers of segments that begin above an offset. It
// precedes the removal of those segments.
func (h *home) unmarkAbove(at wire.Offset) error {
	m := &h.newest
	m.mu.Lock()
	defer m.mu.Unlock()
	for n := len(m.files); n > 0 && m.files[n-1] > at; n-- {
		m.base.Store(0)
		if err := h.setMarker(newestName(m.files[n-1]), false); err != nil {
			return err
		}
		m.files = m.files[:n-1]
	}
	return nil
}

// checkNewest distrusts a replica that has lost its marked segment.
func (r *recovery) checkNewest() error {
	h, last := r.log.home, r.log.active.base
	if h.newest.base.Load() <= int64(last) {
		return nil
	}
	if err := r.distrust(); err != nil {
		return err
	}
	return h.unmarkAbove(last)
}
