package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	// movingName is the folder in which a Relocation builds its copy.
	movingName = "moving"

	relocateChunk     = 1 << 20
	relocateSyncBytes = 32 << 20 // bounds dirty pages, and the work left for Finish
)

// A Relocation copies a log to another data directory of the same node: most of
// it while the log is in use, and the rest after it is closed. A directory takes
// one at a time. Its methods block and must not run concurrently.
type Relocation struct {
	from, to *Dir
	topic    string
	id       wire.PartitionID

	files map[string]*copiedFile // by name
	end   wire.Offset            // of the last view,
	epoch wire.Epoch             // and the epoch before it, which reveal a truncation
	buf   []byte
}

// A copiedFile is a prefix of one of a segment's files.
type copiedFile struct {
	segment      *segment
	size, synced int64
	crc          uint32 // of the source from synced to size
	sealed       bool   // the segment was sealed, and all its files are copied
}

// NewRelocation prepares to copy a log. It does not touch the disks.
func NewRelocation(from, to *Dir, topic string, id wire.PartitionID) *Relocation {
	return &Relocation{from: from, to: to, topic: topic, id: id, buf: make([]byte, relocateChunk)}
}

// ClearRelocation removes the unfinished copy of a Relocation, if there is one.
func (d *Dir) ClearRelocation() error {
	if _, err := d.fs.Stat(d.in(movingName)); notExist(err) {
		return nil
	}
	return d.fs.RemoveAll(d.in(movingName))
}

// follow forgets what was copied of files that v no longer has in that form.
func (r *Relocation) follow(v *View) ([]*segment, error) {
	if r.files == nil || v.End() < r.end || v.EpochBefore(r.end) != r.epoch {
		r.files = map[string]*copiedFile{}
		if err := errors.Join(r.to.ClearRelocation(), mkdirSynced(r.to.fs, r.to.in(movingName))); err != nil {
			return nil, err
		}
	}
	r.end, r.epoch = v.End(), v.EpochBefore(v.End())
	segments, current := append(slices.Clip(v.sealed), v.active), map[*segment]bool{}
	for _, s := range segments {
		current[s] = !s.replaced.Load()
	}
	for name, f := range r.files {
		if !current[f.segment] {
			delete(r.files, name)
		}
	}
	return segments, nil
}

// Step copies up to limit further bytes of the log as v shows it. It returns how
// many it copied, and how many are left.
func (r *Relocation) Step(v *View, limit int64) (copied, left int64, err error) {
	segments, err := r.follow(v)
	if err = errors.Join(err, r.to.usable()); err != nil {
		return 0, 0, r.to.settle(err)
	}
	for _, s := range segments {
		size := v.tail.Size()
		if s != v.active {
			size = s.final.Size()
		}
		name := path.Base(s.name(logSuffix))
		f := r.file(name, s)
		if before := f.size; copied < limit && !f.sealed {
			upTo := min(size, before+limit-copied)
			err = r.extend(name, f, upTo, upTo == size)
			if copied += f.size - before; err == nil && f.size == size && s != v.active {
				f.sealed, err = true, r.copyIndexes(s)
			}
		}
		// Retention or compaction may have been faster; the next view shows that.
		if err != nil && !notExist(err) && !errors.Is(err, io.EOF) {
			return copied, 0, r.to.settle(err)
		} else if err == nil {
			left += max(size-f.size, 0)
		}
		err = nil
	}
	return copied, left, nil
}

func (r *Relocation) file(name string, s *segment) *copiedFile {
	if r.files[name] == nil {
		r.files[name] = &copiedFile{segment: s}
	}
	return r.files[name]
}

func (r *Relocation) copyIndexes(s *segment) error {
	for _, suffix := range []string{offsetSuffix, timeSuffix} {
		e, err := r.from.fs.Stat(s.name(suffix))
		if err == nil {
			err = r.extend(e.Name, r.file(e.Name, s), e.Size, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// extend copies a file up to size. If whole, the copy then ends there and is durable.
func (r *Relocation) extend(name string, f *copiedFile, size int64, whole bool) (err error) {
	src, err := r.from.fs.Open(path.Join(partitionPath(r.from.path, r.topic, r.id), name), vfs.Read)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := r.to.fs.Open(path.Join(r.to.in(movingName), name), vfs.Create)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	if f.size > size {
		*f = copiedFile{segment: f.segment}
	}
	for f.size < size {
		chunk := r.buf[:min(relocateChunk, size-f.size)]
		if n, err := src.ReadAt(chunk, f.size); n < len(chunk) {
			return err
		}
		if _, err := dst.WriteAt(chunk, f.size); err != nil {
			return err
		}
		f.size, f.crc = f.size+int64(len(chunk)), crc32.Update(f.crc, castagnoli, chunk)
	}
	if !whole && size-f.synced < relocateSyncBytes {
		return nil
	}
	if err := errors.Join(dst.Truncate(size), syncFile(dst)); err != nil {
		return err
	}
	return r.readBack(dst, f)
}

// readBack checks what the disk holds of the bytes that were just synced.
func (r *Relocation) readBack(dst vfs.File, f *copiedFile) error {
	dst.DropCache(0, 0) // only advice
	defer dst.DropCache(0, 0)
	sum := crc32.New(castagnoli)
	if _, err := io.CopyBuffer(sum, io.NewSectionReader(dst, f.synced, f.size-f.synced), r.buf); err != nil {
		return err
	}
	if sum.Sum32() != f.crc {
		return fmt.Errorf("%w: bytes %d to %d of %s differ from what was written", wire.ErrCorrupt, f.synced, f.size, dst.Name())
	}
	f.synced, f.crc = f.size, 0
	return nil
}

// tryCopy recovers the copy of l and closes it again. It must be complete.
func (r *Relocation) tryCopy(l *Log, now mem.Now) error {
	copied, err := r.to.OpenReplica(r.topic, r.id, l.o, true, now)
	if err != nil {
		return err
	}
	whole, report := copied.Trusted() && copied.View().End() == l.View().End(), copied.Recovery()
	end, err := copied.Close()
	if err != nil {
		return err
	}
	if !whole {
		return fmt.Errorf("%w: the copy did not recover whole: %v", wire.ErrCorrupt, report)
	}
	return r.to.noteClosed(partitionPath(r.to.path, r.topic, r.id), end)
}

// Finish completes the copy of the closed log l, verifies it, and durably
// makes it a partition of the target directory. Both directories then hold the
// log, and the caller deletes one. Like Delete, it changes the target's names.
func (r *Relocation) Finish(l *Log, end CleanEnd, now mem.Now) error {
	source, target := partitionPath(r.from.path, r.topic, r.id), partitionPath(r.to.path, r.topic, r.id)
	if err := r.from.noteClosed(source, end); err != nil {
		return err
	}
	for _, step := range []func() error{
		r.to.usable,
		func() error { return r.to.RaiseLevel(r.from.Level()) },
		func() error { return r.copyRest(l.View(), source) },
		r.to.saveStalePoints,
		func() error { return r.to.Journal().enter(r.id, r.to.in(movingName)) },
		func() error { return mkdirSynced(r.to.fs, path.Dir(target)) },
		func() error { _, err := r.to.move(move{r.to.in(movingName), target}); return err },
		func() error { return r.to.noteClosed(target, end) },
		func() error { return r.tryCopy(l, now) },
	} {
		if err := step(); err != nil {
			return r.to.settle(fmt.Errorf("copy %s to %s: %w", source, r.to.path, err))
		}
	}
	return nil
}

// copyRest makes the copy equal to the folder source.
func (r *Relocation) copyRest(v *View, source string) error {
	if _, err := r.follow(v); err != nil {
		return err
	}
	entries, err := r.from.fs.ReadDir(source)
	if err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, e := range entries {
		if path.Ext(e.Name) == keysSuffix { // rebuilt later, since the log is closed during this copy
			continue
		}
		if _, isFence := parseFence(e.Name); isFence {
			continue
		}
		wanted[e.Name] = true
		f := r.file(e.Name, nil)
		if e.Size > 0 && f.size == e.Size && f.synced == e.Size {
			continue
		}
		if path.Ext(e.Name) != logSuffix {
			*f = copiedFile{} // only segments are known to grow by appending
		}
		if err := r.extend(e.Name, f, e.Size, true); err != nil {
			return err
		}
	}
	staging := r.to.in(movingName)
	entries, err = r.to.fs.ReadDir(staging)
	for _, e := range entries {
		if !wanted[e.Name] {
			err = errors.Join(err, r.to.fs.Remove(path.Join(staging, e.Name)))
		}
	}
	return errors.Join(err, syncDir(r.to.fs, staging))
}

// noteClosed records that folder holds a cleanly closed log, so that opening it
// needs no scan.
func (d *Dir) noteClosed(folder string, end CleanEnd) error {
	id := end.Point.ID
	d.mu.Lock()
	if d.ends == nil {
		d.ends = map[wire.PartitionID]statefile.CleanEnd{}
	}
	d.setPath(id, folder)
	d.ends[id] = end.stored()
	delete(d.open, id)
	d.mu.Unlock()
	return d.SavePoints([]Point{end.Point})
}
