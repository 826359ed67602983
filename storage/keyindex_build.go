package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
)

const (
	// keyTailBlocks is how many blocks of the active segment are left to a scan.
	keyTailBlocks = 8
	// keyStepBytes bounds the log that one step reads.
	keyStepBytes = 64 << 20
)

// IndexKeys takes one step towards key indexes that match spec, newest segments first. The zero
// spec removes them. It reports whether it changed anything, and how many of the bytes that it
// read were not cached. A segment that fails does not hold up the others. It runs beside the
// owner, in one goroutine at a time.
func (v *View) IndexKeys(b *keyindex.Builder, spec keyindex.Spec) (worked bool, cold int64, failure error) {
	if spec.IsZero() {
		return false, 0, v.dropKeys()
	}
	for i := len(v.sealed); i >= 0 && !worked; i-- {
		s, x := v.picture(i)
		step := keyStep{view: v, segment: s, picture: x, builder: b, spec: spec}
		var err error
		worked, err = step.run()
		cold += step.cold
		if err != nil && !s.retired() {
			failure = cmp.Or(failure, fmt.Errorf("index %s: %w", s.name(logSuffix), err))
		}
		worked = worked && err == nil
		if Shortage(err) {
			break
		}
	}
	return worked, cold, failure
}

// A keyStep writes at most one chunk of a segment's key index.
type keyStep struct {
	view    *View
	segment *segment
	picture *index.Index
	builder *keyindex.Builder
	spec    keyindex.Spec

	old  *keyState // as found
	next keyState  // the part that stays
	cold int64
}

func (t *keyStep) run() (worked bool, err error) {
	s := t.segment
	if t.old, err = s.loadKeys(); err != nil {
		return false, err
	}
	k := &t.next
	*k = *t.old
	if k.spec != t.spec && k.end.indexPos > 0 {
		*k = *s.noKeys(true)
	}
	k.spec = t.spec
	sealed, left := s != t.view.active, t.picture.Size()-k.end.logPos
	blockBytes := keyindex.BlockBytes(s.home.options.Load().SegmentBytes)
	switch {
	case k.stale:
		return true, t.write(nil)
	case k.smallChunks > 1 && (sealed && left <= 0 || keyindex.Full(k.smallTerms, k.end.logPos-k.small.logPos)):
		t.builder.Reset(t.spec, blockBytes, k.small.offset, k.small.logPos)
		err = t.merge()
	case left >= keyTailBlocks*blockBytes || sealed && left > 0 && k.end.offset < t.picture.End():
		blockBytes = max(blockBytes, keyindex.BlockBytes(t.picture.Size())) // the setting may have been lowered
		t.builder.Reset(t.spec, blockBytes, k.end.offset, k.end.logPos)
		err = t.scan()
	default:
		return false, nil
	}
	if err != nil {
		return false, err
	}
	chunk, terms := t.builder.Finish()
	k.add(t.builder.Span(), terms, k.end.indexPos+int64(len(chunk)))
	return true, t.write(chunk)
}

// merge gives the small chunks to the builder. A slow partition writes many, and a query
// costs a few reads for each.
func (t *keyStep) merge() error {
	s, k := t.segment, &t.next
	f, err := s.home.fs.Open(s.name(keysSuffix), vfs.Read)
	if err == nil {
		defer f.Close()
	}
	for at := k.small.indexPos; err == nil && at < k.end.indexPos; {
		var c *keyindex.Chunk
		if c, err = keyindex.ReadChunk(f, at, t.builder.Span().To); err == nil {
			at, err = c.End(), t.builder.Merge(f, c)
		}
	}
	if err != nil && !Shortage(err) {
		s.keys.Store(s.noKeys(true))
	}
	k.end, k.smallChunks, k.smallTerms = k.small, 0, 0
	return err
}

// scan gives the next batches to the builder, and leaves the page cache as it found it.
func (t *keyStep) scan() error {
	s, b, start := t.segment, t.builder, t.next.end
	f, err := s.home.files.take(s)
	if err != nil {
		return err
	}
	defer s.done()
	if c, ok := f.(vfs.CachedFile); ok {
		absent := c.Absent(start.logPos, min(keyStepBytes+readAheadBytes, t.picture.Size()-start.logPos))
		defer t.evict(f, absent)
	}
	scanner := t.view.Scan(start.offset, t.picture.End())
	for !b.Full() {
		batch, err := scanner.Next()
		if err == nil && batch.BaseOffset() != b.Span().To {
			err = ErrStale
		}
		switch {
		case err == nil:
			b.Add(batch)
		case b.Span().Len > 0: // the next step meets the error again
			return nil
		case errors.Is(err, io.EOF):
			return io.ErrUnexpectedEOF
		default:
			return err
		}
	}
	return nil
}

// evict drops the pages that scan has brought in.
func (t *keyStep) evict(f vfs.File, absent []pagecache.Span) {
	read := t.builder.Span()
	end := read.Pos + read.Len
	for _, x := range absent {
		t.cold += max(min(x.To, end)-x.From, 0)
	}
	dropRead(f, absent, end+readAheadBytes, int64(os.Getpagesize()))
}

// write makes the file match t.next, which ends with chunk.
func (t *keyStep) write(chunk []byte) error {
	s, k := t.segment, t.next
	s.home.keys.mu.Lock()
	defer s.home.keys.mu.Unlock()
	if s.retired() {
		return errGone
	}
	if s.keys.Load() != t.old { // a query has found damage
		return nil
	}
	s.home.keys.present.Store(true)
	at := k.end.indexPos - int64(len(chunk))
	err := replaceTail(s.home.fs, s.name(keysSuffix), at, chunk)
	switch {
	case s.retired(): // the owner may have removed the file just before it was opened
		s.home.fs.Remove(s.name(keysSuffix)) // else the next start does
		return errGone
	case err == nil:
		k.stale = false
	case Shortage(err) && at == t.old.end.indexPos:
		k = *t.old
	default:
		k = *s.noKeys(true)
	}
	s.keys.Store(&k)
	return err
}

// replaceTail makes data the content of a file from a position on.
func replaceTail(fs vfs.FS, name string, at int64, data []byte) error {
	f, err := fs.Open(name, vfs.Create)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err == nil && size < at {
		err = fmt.Errorf("%s has %d bytes instead of %d", name, size, at)
	}
	if err == nil && size > at {
		err = f.Truncate(at)
	}
	if err == nil && len(data) > 0 {
		_, err = f.WriteAt(data, at)
	}
	return err
}
