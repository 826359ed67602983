package storage

import (
	"fmt"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// This file opens, writes, maps and rebuilds the index files of a segment.

// openIndexes opens or makes the two index files for writing.
func (s *segment) openIndexes() error {
	for i, x := range index.Kinds {
		if s.idx[i] != nil {
			continue
		}
		f, err := s.home.fs.Open(s.name(x.Suffix()), vfs.Create)
		if err != nil {
			return err
		}
		s.idx[i] = f
	}
	if !s.made {
		s.made, s.home.newNames = true, true
	}
	return nil
}

// makeIndexes makes the index files if they are not there.
func (s *segment) makeIndexes() error {
	if s.made {
		return nil
	}
	defer s.closeIndexesIfCrowded()
	return s.openIndexes()
}

// writeIndexPages moves the entries of t that fill whole pages to the files. After
// an error they stay in memory, which is safe: an index can be rebuilt.
func (s *segment) writeIndexPages(t *index.Index) {
	pages := t.Pending().FullPages()
	if pages.Len() == 0 || s.openIndexes() != nil {
		return
	}
	defer s.closeIndexesIfCrowded()
	for _, k := range index.Kinds {
		if pages.Write(s.idx[k], k, nil, buffers) != nil {
			return
		}
	}
	t.MarkPagesWritten(2 * index.PageEntries)
}

// finishIndexes writes what the index files of a sealed segment lack.
func (s *segment) finishIndexes(t *index.Index) error {
	defer s.closeIndexes()
	if err := s.openIndexes(); err != nil {
		return err
	}
	for _, k := range index.Kinds {
		if err := t.Pending().Write(s.idx[k], k, t.Trailer(k, s.home.id, s.base), buffers); err != nil {
			return err
		}
	}
	s.loose.Store(true)
	return nil
}

// closeIndexesIfCrowded closes the index files if so many logs are open that
// descriptors are scarce. They are reopened for each full page: by default once per 2
// MiB of log.
func (s *segment) closeIndexesIfCrowded() {
	if s.home.files.crowded() {
		s.closeIndexes()
	}
}

// replaceIndexes writes new index files and renames them into place, since readers may
// have the old ones mapped. All entries of t must be pending. With sealed, the files
// get trailers.
func (s *segment) replaceIndexes(t *index.Index, sealed bool) error {
	s.closeIndexes()
	for _, k := range index.Kinds {
		var end []byte
		if sealed {
			end = t.Trailer(k, s.home.id, s.base)
		}
		name := s.name(k.Suffix())
		if err := s.replaceIndex(k, name, t.Pending(), end); err != nil {
			s.home.fs.Remove(name + tempSuffix)
			return err
		}
	}
	return nil
}

func (s *segment) replaceIndex(x index.Kind, name string, entries index.Pending, end []byte) error {
	f, err := s.home.fs.Open(name+tempSuffix, vfs.Create)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(0); err != nil {
		return err
	}
	if err := entries.Write(f, x, end, buffers); err != nil {
		return err
	}
	if err := syncFile(f); err != nil {
		return err
	}
	return s.home.fs.Rename(name+tempSuffix, name)
}

func (s *segment) closeIndexes() {
	for i, f := range s.idx {
		if f != nil {
			f.Close()
			s.idx[i] = nil
		}
	}
}

// removeIndexes deletes the index files. Readers keep their maps, or rebuild the index in memory.
func (s *segment) removeIndexes() error {
	s.closeIndexes()
	for _, k := range index.Kinds {
		if err := s.home.fs.Remove(s.name(k.Suffix())); err != nil && !notExist(err) {
			return err
		}
	}
	return nil
}

// find searches t, an index of s, which the caller holds. If the index files are
// unreadable or do not match the segment, it rebuilds the index first.
func (s *segment) find(t *index.Index, p index.Query) (index.Entry, error) {
	x, err := s.entries(t)
	if err == nil {
		at, ok := x.Search(p)
		s.home.probes.Add(x.Probes())
		if ok {
			return at, nil
		}
	}
	if err := s.rebuild(t); err != nil {
		return index.Entry{}, err
	}
	if x, err = s.entries(t); err != nil {
		return index.Entry{}, err
	}
	at, _ := x.Search(p)
	return at, nil
}

// entries returns the index of s as far as t goes.
func (s *segment) entries(t *index.Index) (index.Entries, error) {
	if r := s.rebuilt.Load(); r != nil && r.Size() >= t.Size() {
		return r.EntriesBelow(t.Size()), nil
	}
	if t.Written() == 0 {
		return t.Entries(nil, nil), nil
	}
	m, err := s.maps(t)
	if err != nil {
		return index.Entries{}, err
	}
	return t.Entries(m[0].Bytes(), m[1].Bytes()), nil
}

// rebuild replaces the index files by an index in memory, made from the batch
// headers that t covers. Damaged ranges get no entries.
func (s *segment) rebuild(t *index.Index) error {
	f, err := s.home.files.take(s)
	if err != nil {
		return err
	}
	defer s.done()
	s.verified.Evicted(0, t.Size(), t.Size())
	again := index.New(s.base)
	err = s.walk(f, 0, s.base, t.Size(), t.End(), func(b wire.Batch, pos int64) {
		again.AddAt(pos, s.base, b, s.home.every)
	})
	if err != nil {
		return err
	}
	again.SkipTo(t.Size(), t.End())
	s.rebuilt.Store(&again)
	return nil
}

// maps returns the mapped index files of s, which the caller has taken.
func (s *segment) maps(t *index.Index) (*indexMaps, error) {
	if m := s.home.files.maps(s); m != nil {
		return m, nil
	}
	m := new(indexMaps)
	for i, x := range index.Kinds {
		if err := s.mapIndex(m, i, x, t); err != nil {
			m.close()
			return nil, err
		}
	}
	return s.home.files.keepMaps(s, m), nil
}

func (s *segment) mapIndex(m *indexMaps, i int, x index.Kind, t *index.Index) error {
	f, err := s.home.fs.Open(s.name(x.Suffix()), vfs.Read)
	if err != nil {
		return err
	}
	defer f.Close()
	if s.replaced.Load() {
		return errGone
	}
	sealed := t == &s.final // an older view shows s as it was while active
	n := max(t.Len(), int(min(s.maxBytes+wire.MaxBatchBytes, maxRelative)/s.home.every)+2)
	if sealed {
		n = t.Written()
	}
	m[i], err = f.Map(int64(n * x.Width()))
	if err != nil {
		return err
	}
	if !sealed || t.Pending().Len() > 0 {
		return nil // this process wrote it
	}
	if !t.Matches(x, m[i].Bytes()) {
		return fmt.Errorf("%s: %w: the entries do not match their CRC", s.name(x.Suffix()), wire.ErrCorrupt)
	}
	return nil
}
