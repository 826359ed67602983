package storage

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A swap replaces sealed segments in three steps, each followed by an fsync of
// the directory:
//
//  1. Rename the new, durable file to <from>-<to>.swap. This commits the swap.
//  2. Remove the segments in that range, with their indexes.
//  3. Rename the new file to <from>.log, and its indexes likewise.
//
// Recovery repeats steps 2 and 3 for a .swap file and rebuilds the indexes.
const swapSuffix = ".swap"

// ErrStale says that work prepared beside the owner no longer fits the log.
// Nothing was changed; the caller starts over from a new View.
var ErrStale = errors.New("the log has changed meanwhile")

// Roll seals the active segment unless it is empty. The owner calls it.
func (l *Log) Roll() error {
	if l.broken != nil || l.tail.Size() == 0 {
		return l.broken
	}
	return l.roll()
}

// Swap durably puts a finished Rewrite in place and forgets the damage in its
// span. The saved recovery point must lie in a later segment, or the error is
// ErrStale. After ErrStale or a Shortage nothing has changed; after any other
// error but ErrInterrupted the data directory must fail. The owner calls it.
func (l *Log) Swap(w *Rewrite) error {
	if w.maps == nil {
		panic("BUG: swap of an unfinished rewrite")
	}
	if l.broken != nil {
		return l.broken
	}
	h := l.home
	i, j := overlapping(l.sealed, w.from, w.to)
	if w.view.home != h || !slices.Equal(l.sealed[i:j], w.old) || w.to > min(l.point.SegmentBase, l.active.base) || w.to <= l.start {
		return ErrStale
	}
	if err := h.release(w.to); err != nil {
		return err
	}
	name := fmt.Sprintf("%s/%020d-%020d%s", h.path, w.from, w.to, swapSuffix)
	if err := h.fs.Rename(w.name(logSuffix), name); notExist(err) {
		return ErrStale // the partition was deleted
	} else if err != nil {
		return noRoom(err)
	}
	// Segments open their files by name. The new one is therefore pinned open
	// until it has its names, and the old ones are retired before they lose theirs.
	s := w.segment()
	l.sealed = slices.Concat(l.sealed[:i], []*segment{s}, l.sealed[j:])
	l.resum()
	for _, old := range w.old {
		old.replaced.Store(true)
	}
	h.damage.remove(w.from, w.to)
	err := h.completeSwap(name, s, w.old)
	for _, x := range index.Kinds {
		if err == nil {
			err = h.fs.Rename(w.name(x.Suffix()), s.name(x.Suffix()))
		}
	}
	if err == nil {
		err = syncDir(h.fs, h.path)
	}
	if err != nil {
		return l.breakOn(err, "swap at", w.from)
	}
	h.files.unpin(s)
	return nil
}

// segment hands the open files over to a new, pinned segment.
func (w *Rewrite) segment() *segment {
	h := w.view.home
	s := newSegment(h, w.from)
	s.final, s.aged = w.tail, w.tail.MaxAppend()
	if n := len(w.old); n > 0 {
		s.aged = w.old[n-1].aged
	}
	s.named.Store(true)
	s.synced.Store(true)
	s.evicted.Skip(s.final.Size())
	h.files.pin(s, w.file)
	h.files.keepMaps(s, w.maps)
	w.file, w.maps = nil, nil
	return s
}

// completeSwap removes old and makes the .swap file name the log file of s.
func (h *home) completeSwap(name string, s *segment, old []*segment) error {
	if err := syncDir(h.fs, h.path); err != nil {
		return err
	}
	for _, s := range old {
		if err := s.unlink(); err != nil {
			return err
		}
	}
	if err := syncDir(h.fs, h.path); err != nil {
		return err
	}
	return h.fs.Rename(name, s.name(logSuffix))
}

// finishSwaps completes interrupted swaps and returns the directory's entries.
func (h *home) finishSwaps() ([]vfs.Entry, error) {
	es, err := h.fs.ReadDir(h.path)
	if err != nil {
		return nil, err
	}
	h.keys.present.Store(slices.ContainsFunc(es, func(e vfs.Entry) bool { return path.Ext(e.Name) == keysSuffix }))
	for _, e := range es {
		first, second, _ := strings.Cut(e.Name, "-")
		from, isFrom := parseName(vfs.Entry{Name: first}, "")
		to, isTo := parseName(vfs.Entry{Name: second}, swapSuffix)
		if !isFrom || !isTo {
			continue
		}
		old := []*segment{newSegment(h, from)} // its indexes may have outlived it
		for _, e := range es {
			if base, ok := parseName(e, logSuffix); ok && from < base && base < to {
				old = append(old, newSegment(h, base))
			}
		}
		if err := h.completeSwap(path.Join(h.path, e.Name), old[0], old); err != nil {
			return nil, err
		}
		if err := syncDir(h.fs, h.path); err != nil {
			return nil, err
		}
		return h.finishSwaps()
	}
	return es, nil
}

// outdated reports whether the log's sealed segments have changed since v.
func (v *View) outdated() bool { return !slices.Equal(v.sealed, v.home.latest.Load().sealed) }

// remove forgets the damage in [from, to).
func (d *damages) remove(from, to wire.Offset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var list []CorruptRange
	for _, r := range d.all() {
		if r.From < from {
			list = append(list, CorruptRange{r.From, min(r.To, from)})
		}
		if r.To > to {
			list = append(list, CorruptRange{max(r.From, to), r.To})
		}
	}
	d.list.Store(&list)
}
