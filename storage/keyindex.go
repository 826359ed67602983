package storage

import (
	"errors"
	"io"
	"path"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A segment's key index is never synced, and the log's owner only ever removes it. So after a
// crash or a truncation it may describe batches that are gone. Each segment value therefore
// compares the chunks with its own file before their first use; see loadKeys.
const keysSuffix = ".keys"

// keyFiles is what the key indexes of one log share.
type keyFiles struct {
	mu      sync.RWMutex // held across reads and writes of the files; the owner never takes it
	present atomic.Bool  // there may be such files
}

// A keyMark is a boundary between chunks.
type keyMark struct {
	offset   wire.Offset
	logPos   int64
	indexPos int64
}

// A keyState describes the valid part of a segment's key index. It is immutable once stored.
type keyState struct {
	spec  keyindex.Spec
	end   keyMark
	stale bool // the file has other bytes after that part

	// The chunks from small on are to be merged.
	small                   keyMark
	smallChunks, smallTerms int
}

// noKeys returns the state of an index without a valid part.
func (s *segment) noKeys(stale bool) *keyState {
	return &keyState{end: keyMark{offset: s.base}, small: keyMark{offset: s.base}, stale: stale}
}

// add accounts for the next chunk, which ends at indexPos.
func (k *keyState) add(s keyindex.Span, terms int, indexPos int64) {
	k.end = keyMark{s.To, s.Pos + s.Len, indexPos}
	k.smallChunks++
	k.smallTerms += terms
	if keyindex.Full(2*terms, 2*s.Len) {
		k.small, k.smallChunks, k.smallTerms = k.end, 0, 0
	}
}

// retired reports whether the files under the names of s may no longer be its own.
func (s *segment) retired() bool { return s.replaced.Load() || s.home.files.isGone(s) }

// loadKeys returns the state of the key index. The first call reads it from the disk.
func (s *segment) loadKeys() (*keyState, error) {
	if k := s.keys.Load(); k != nil {
		return k, nil
	}
	s.home.keys.mu.RLock()
	defer s.home.keys.mu.RUnlock()
	k, err := s.readKeyState()
	if err != nil {
		return nil, err
	}
	s.keys.CompareAndSwap(nil, k)
	return s.keys.Load(), nil
}

func (s *segment) readKeyState() (*keyState, error) {
	k := s.noKeys(false)
	f, err := s.home.fs.Open(s.name(keysSuffix), vfs.Read)
	if notExist(err) {
		return k, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	log, err := s.home.files.take(s)
	if err != nil {
		return nil, err
	}
	defer s.done()
	for k.end.indexPos < size {
		c, err := keyindex.ReadChunk(f, k.end.indexPos, k.end.offset)
		if err != nil || c.End() > size || c.Pos != k.end.logPos || !s.matchesChunk(log, c) {
			break
		}
		spec, err := c.Spec(f)
		if err != nil || k.end.indexPos > 0 && spec != k.spec {
			break
		}
		k.spec = spec
		k.add(c.Span, c.Terms, c.End())
	}
	k.stale = k.end.indexPos < size
	return k, nil
}

// matchesChunk reports whether the last batch of c is still in its place. Its header covers the
// offset, the leader epoch and the append time, so the batches before it are the same too.
func (s *segment) matchesChunk(log vfs.File, c *keyindex.Chunk) bool {
	v := s.home.latest.Load()
	_, x := v.picture(v.holds(s.base))
	pos := c.Pos + c.Len - c.LastLen
	if c.Pos+c.Len > x.Size() {
		return false
	}
	s.checkResident(log, x, pos, readAheadBytes)
	header := make([]byte, wire.HeaderSize)
	if n, err := log.ReadAt(header, pos); n < len(header) || err != nil && err != io.EOF {
		return false
	}
	b, err := wire.ParseHeader(header)
	return err == nil && b.HeaderCRC() == c.LastCRC && b.NextOffset() == c.To
}

// KeyCandidates returns where f may match from an offset on, as far as the key index of that
// offset's segment tells. An index that proves missing or damaged is left for IndexKeys to
// rebuild. It may wait for the disk.
func (v *View) KeyCandidates(f *wire.Filter, from wire.Offset) keyindex.Candidates {
	none := keyindex.Candidates{End: from}
	s, x := v.picture(v.holds(from))
	if from < s.base || from >= x.End() {
		return none
	}
	if k, err := s.loadKeys(); err != nil || from >= k.end.offset || !k.spec.Serves(f) {
		return none
	}
	s.home.keys.mu.RLock()
	defer s.home.keys.mu.RUnlock()
	if s.retired() {
		return none
	}
	k, found := s.keys.Load(), none
	file, err := s.home.fs.Open(s.name(keysSuffix), vfs.Read)
	if err == nil {
		defer file.Close()
		file.Scattered() // only advice
		found, err = keyindex.Query(file, s.base, k.end.offset, f, from)
	}
	if err != nil && !Shortage(err) {
		s.keys.CompareAndSwap(k, s.noKeys(true))
		s.home.damage.trouble.report()
	}
	return found
}

// KeyIndexBytes returns the size of the key indexes that match spec, and of the log that they do
// not cover. It does not read the disk, so an index counts only after its first use.
func (v *View) KeyIndexBytes(spec keyindex.Spec) (index, unindexed int64) {
	for i := range len(v.sealed) + 1 {
		s, x := v.picture(i)
		unindexed += x.Size()
		if k := s.keys.Load(); k != nil && k.spec == spec {
			index += k.end.indexPos
			unindexed -= min(k.end.logPos, x.Size())
		}
	}
	return index, unindexed
}

// HasKeyIndex reports whether the log may have files of a key index.
func (v *View) HasKeyIndex() bool { return v.home.keys.present.Load() }

// dropKeys removes all key indexes, also those of trimmed segments, which no view has.
func (v *View) dropKeys() error {
	v.home.keys.mu.Lock()
	defer v.home.keys.mu.Unlock()
	for i := range len(v.sealed) + 1 {
		s, _ := v.picture(i)
		s.keys.Store(s.noKeys(true))
	}
	entries, failure := v.home.fs.ReadDir(v.home.path)
	if notExist(failure) { // the partition was deleted
		return nil
	}
	for _, e := range entries {
		if path.Ext(e.Name) != keysSuffix {
			continue
		}
		if err := v.home.fs.Remove(path.Join(v.home.path, e.Name)); !notExist(err) {
			failure = errors.Join(failure, err)
		}
	}
	v.home.keys.present.Store(failure != nil)
	return failure
}
