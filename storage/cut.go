package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"path"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// cutAt cuts the active file, number i of those found, behind its last good
// batch, and all later files.
func (r *recovery) cutAt(i int, why error) error {
	size := r.found[i].size
	zeros, err := onlyZeros(r.log.file, r.log.tail.Size(), size)
	if err != nil {
		return err
	}
	harmless, err := r.onlyUnsyncedFollows(i)
	if err != nil {
		return err
	}
	if !harmless {
		if err := r.distrust(); err != nil {
			return err
		}
	}
	switch {
	case zeros && i+1 == len(r.found) && r.log.o.Synced: // it was allocated ahead
	case zeros && i+1 == len(r.found):
		r.log.report.Reason, r.log.report.Zeros = why.Error(), size-r.log.tail.Size()
	default:
		r.log.report.Reason = why.Error()
		r.log.report.CutAt = r.log.tail.End()
		if err := r.quarantine(r.log.file, r.log.tail.Size(), size, r.log.tail.End()); err != nil {
			return err
		}
		if err := r.cutFiles(i + 1); err != nil {
			return err
		}
	}
	r.cut = true
	return r.log.file.Truncate(r.log.tail.Size())
}

// cutFrom cuts all files found from number i on.
func (r *recovery) cutFrom(i int, why string) error {
	r.log.report.Reason, r.log.report.CutAt = why, r.due
	r.log.report.Clean = false
	if !r.onlyPrepared(i) && (i == 0 || !r.mayLackUnsynced()) {
		if err := r.distrust(); err != nil {
			return err
		}
	}
	return r.cutFiles(i)
}

// cutFiles moves whole files into quarantine, the last one first: what is left
// is a log at every moment.
func (r *recovery) cutFiles(i int) error {
	for _, f := range slices.Backward(r.found[i:]) {
		s := newSegment(r.log.home, f.base)
		file, err := r.log.home.fs.Open(s.name(logSuffix), vfs.Read)
		if err != nil {
			return err
		}
		err = r.quarantine(file, 0, f.size, f.base)
		file.Close()
		if err != nil {
			return err
		}
		if err := s.unlink(); err != nil {
			return err
		}
		r.names = true
	}
	return nil
}

// quarantine copies the bytes of f from pos to size, where offset at is due,
// into a file of their own. Its name tells their content, so that a recovery
// done again makes no second copy and overwrites no other. Without room the
// bytes are dropped, and the report says so.
func (r *recovery) quarantine(f vfs.File, pos, size int64, at wire.Offset) error {
	if size == pos {
		return nil
	}
	good, err := countGood(f, r.log.home.id, pos, at, size)
	if err != nil {
		return err
	}
	r.log.report.Cut += size - pos
	r.log.report.CutBatches += good
	if r.in.Quarantine == "" {
		return nil
	}
	name, err := r.copyCut(f, pos, size, at)
	switch {
	case err == nil:
		r.log.report.Kept = append(r.log.report.Kept, name)
		return nil
	case isDiskFull(err):
		return nil
	}
	return fmt.Errorf("quarantine: %w", err)
}

func (r *recovery) copyCut(f vfs.File, pos, size int64, at wire.Offset) (name string, err error) {
	fs, dir := r.log.home.fs, r.in.Quarantine
	if err := fs.Mkdir(dir); err != nil {
		return "", err
	}
	temp := path.Join(dir, r.log.home.id.String()+tempSuffix)
	sum, err := copySynced(fs, temp, f, pos, size)
	if err != nil {
		fs.Remove(temp)
		return "", err
	}
	name = path.Join(dir, fmt.Sprintf("%v-%020d-%08x.cut", r.log.home.id, at, sum))
	if err := fs.Rename(temp, name); err != nil {
		fs.Remove(temp)
		return "", err
	}
	return name, syncDir(fs, dir)
}

// copySynced makes the file name from bytes of f and returns their CRC.
func copySynced(fs vfs.FS, name string, f io.ReaderAt, pos, size int64) (sum uint32, err error) {
	to, err := fs.Open(name, vfs.Create)
	if err != nil {
		return 0, err
	}
	defer to.Close()
	if err := to.Truncate(0); err != nil {
		return 0, err
	}
	err = eachChunk(f, pos, size, func(at int64, p []byte) error {
		sum = crc32.Update(sum, castagnoli, p)
		_, err := to.WriteAt(p, at-pos)
		return err
	})
	if err != nil {
		return 0, err
	}
	return sum, syncFile(to)
}

// eachChunk reads the bytes of f from pos to size in bounded pieces.
func eachChunk(f io.ReaderAt, pos, size int64, use func(at int64, p []byte) error) error {
	buf := buffers.Get(scanBytes)
	defer buf.Release()
	for pos < size {
		p := buf.B[:min(scanBytes, size-pos)]
		n, err := f.ReadAt(p, pos)
		if n < len(p) && err == nil || n < len(p) && err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if n < len(p) {
			return err
		}
		if err := use(pos, p); err != nil {
			return err
		}
		pos += int64(n)
	}
	return nil
}

var errNotZero = errors.New("not zero")

func onlyZeros(f io.ReaderAt, pos, size int64) (bool, error) {
	err := eachChunk(f, pos, size, func(_ int64, p []byte) error {
		for _, c := range p {
			if c != 0 {
				return errNotZero
			}
		}
		return nil
	})
	if err == errNotZero {
		return false, nil
	}
	return err == nil, err
}

// countGood returns how many whole batches of the log lie between pos and size.
func countGood(f io.ReaderAt, id wire.PartitionID, pos int64, next wire.Offset, size int64) (n int, err error) {
	w := newWalker(f, id, pos, next, size, scanBytes)
	defer w.close()
	for {
		b, err := w.batch()
		switch {
		case err == nil:
			n++
			w.skip(b)
		case err == io.EOF:
			return n, nil
		case !errors.Is(err, wire.ErrCorrupt):
			return n, err
		case !w.resync(math.MaxInt64):
			return n, nil
		}
	}
}

// settle gives the log an active segment and files its index entries.
func (r *recovery) settle() error {
	if r.log.active == nil {
		r.names, r.log.report.Clean = true, false
		if err := r.log.begin(r.due); err != nil {
			return noRoom(err)
		}
	}
	if err := r.settleIndex(); err != nil {
		return err
	}
	r.log.resum()
	return nil
}

// settleIndex leaves on disk what the active segment's entries say, no more.
// If the files hold just what the recovery point vouched for they stay.
func (r *recovery) settleIndex() error {
	s, t := r.log.active, &r.log.tail
	same := !r.indexGrew
	for _, x := range index.Kinds {
		size := r.has[path.Base(s.name(x.Suffix()))]
		same = same && size == int64(t.Len()*x.Width())
	}
	switch {
	case same && r.log.report.Scanned == 0 && len(r.log.report.Rebuilt) == 0:
	case t.Len() == 0:
		for _, x := range index.Kinds {
			if err := r.log.home.fs.Remove(s.name(x.Suffix())); err != nil && !notExist(err) {
				return err
			}
		}
		r.names = true
	default:
		r.names = true
		if err := s.replaceIndexes(t, false); errors.Is(err, ErrSync) {
			return err
		} else if err != nil {
			// Without space the entries stay in memory. The old files may have the trailers of
			// a roll that was lost, from which the next start would infer a missing segment.
			return s.removeIndexes()
		}
	}
	t.MarkPagesWritten(0)
	return nil
}

// finishEpochs makes the epoch history whole: entries the file lacks come from
// the batches, those behind the end move to it.
func (r *recovery) finishEpochs() error {
	h := &r.log.epochs
	if r.log.tail.End() > r.log.firstBase() && (len(h.list) == 0 || h.list[0].start > r.log.start) {
		if err := r.rebuildEpochs(); err != nil {
			return err
		}
	}
	if r.log.o.Synced {
		h.truncate(r.log.tail.End()) // who appends here keeps his terms elsewhere, and may go back
	}
	h.clamp(r.log.tail.End())
	return nil
}

func (r *recovery) rebuildEpochs() error {
	if !slices.Contains(r.log.report.Rebuilt, epochsName) && r.in.Point != nil {
		r.log.report.Rebuilt = append(r.log.report.Rebuilt, epochsName)
	}
	filed := r.log.epochs.list
	r.log.epochs.list, r.log.epochs.dirty = nil, true
	err := r.log.View().eachBatch(r.log.firstBase(), func(b wire.Batch) { r.log.epochs.note(b.LeaderEpoch(), b.BaseOffset()) })
	if err != nil {
		return err
	}
	// Epochs that wrote nothing are known from the file alone.
	all := r.log.epochs.list
	for _, x := range filed {
		i, had := slices.BinarySearchFunc(all, x.epoch, func(a epochStart, e wire.Epoch) int { return int(a.epoch) - int(e) })
		fits := (i == 0 || all[i-1].start <= x.start) && (i == len(all) || x.start <= all[i].start)
		if !had && fits {
			all = slices.Insert(all, i, x)
		}
	}
	r.log.epochs.list = all
	return nil
}

// finishProducers makes the producer state at the end. Snapshots of what is no
// longer there go first.
func (r *recovery) finishProducers() error {
	n := len(r.log.snapshots)
	if err := r.log.dropSnapshots(r.log.tail.End()); err != nil {
		return err
	}
	r.names = r.names || len(r.log.snapshots) < n
	snapshots, from := r.log.snapshots, r.log.firstBase()
	if r.point.Snapshot < 0 { // no producer was known there
		r.log.snapshots, from = nil, r.point.Offset
	}
	err := r.log.restoreProducers(from)
	r.log.snapshots = snapshots
	return err
}

// makeDurable fsyncs what was kept, cut and made again. What is served from now
// on then outlives the next power cut.
func (r *recovery) makeDurable() error {
	if r.cut && !mem.Mutant("no fsync after a recovery cut") {
		if err := syncFile(r.log.file); err != nil {
			return err
		}
	}
	// A killed process may have removed or renamed files, and nothing shows whether that is durable.
	if r.names || (r.in.Point == nil || r.in.Warm) && r.in.Clean == nil {
		if err := syncDir(r.log.home.fs, r.log.home.path); err != nil {
			return err
		}
	}
	if !r.log.epochs.dirty {
		return nil
	}
	if err := r.log.epochs.save(); !isDiskFull(err) {
		return err
	}
	return nil // the next recovery finds the same, until a recovery point has saved them
}

func (r *recovery) finish() {
	r.log.active.named.Store(true)
	r.log.active.flushedTo.Store(r.log.tail.Size())
	r.log.active.verified.Reset(r.log.tail.Size())
	r.log.flush.flushed.Store(int64(r.log.tail.End()))
	r.log.dirty = !r.log.report.Clean || len(r.log.report.Rebuilt) > 0 || r.log.epochs.dirty
	r.log.point = r.point
	r.log.report.ID, r.log.report.Topic = r.log.home.id, r.log.topic
	r.log.report.Start, r.log.report.End, r.log.report.Point = r.log.start, r.log.tail.End(), r.point.Offset
	r.log.report.Committed = min(r.point.Committed, r.log.tail.End())
	r.log.report.Damaged = r.log.home.damage.all()
	r.judgeTrust()
	r.log.publish()
}
