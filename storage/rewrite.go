package storage

import (
	"errors"
	"fmt"
	"io"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A Rewrite builds one segment that replaces a run of sealed ones, for repair or
// compaction. It works beside the log's owner, in one goroutine at a time: Append
// and Copy until Next is the end of Span, Finish, Log.Swap, and always Close.
type Rewrite struct {
	view     *View
	from, to wire.Offset
	old      []*segment
	held     []*segment // old ones kept open, so that Close frees their blocks, not Swap
	temp     string     // prefix of the temporary names
	file     vfs.File   // nil once the log has it
	maps     *indexMaps // set by Finish
	tail     index.Index
	pending  []byte // appended, not yet written
}

const (
	rewriteBuffer = 1 << 20
	maxHeld       = 8 // descriptors that a Rewrite spends on old segments
)

// Rewrite starts a replacement for the offsets in [from, to), widened to whole
// segments. They lie below ActiveBase; their files may be missing.
func (v *View) Rewrite(from, to wire.Offset) (*Rewrite, error) {
	h := v.home
	if from < 0 || from >= to || to > v.active.base {
		return nil, wire.Errorf(wire.CodeOutOfRange, "offsets %d to %d are not in sealed segments, which end at %d", from, to, v.active.base)
	}
	i, j := overlapping(v.sealed, from, to)
	if i < j {
		from, to = min(from, v.sealed[i].base), max(to, v.sealed[j-1].final.End())
	}
	w := &Rewrite{view: v, from: from, to: to, old: v.sealed[i:j], tail: index.New(from),
		temp: fmt.Sprintf("%s/rewrite-%020d", h.path, h.files.rewrites.Add(1))}
	f, err := h.fs.Open(w.name(logSuffix), vfs.CreateNew)
	if err != nil {
		return nil, noRoom(err)
	}
	w.file = f
	return w, nil
}

// overlapping returns the run of segments that begin in or reach into [from, to).
func overlapping(sealed []*segment, from, to wire.Offset) (i, j int) {
	for i < len(sealed) && sealed[i].base < from && sealed[i].final.End() <= from {
		i++
	}
	for j = i; j < len(sealed) && sealed[j].base < to; {
		j++
	}
	return i, j
}

func (w *Rewrite) name(suffix string) string { return w.temp + suffix + tempSuffix }

// Span returns the offsets that the new segment must cover.
func (w *Rewrite) Span() (from, to wire.Offset) { return w.from, w.to }

// Next returns the base offset of the batch to append next.
func (w *Rewrite) Next() wire.Offset { return w.tail.End() }

// Append verifies b and adds a copy of it.
func (w *Rewrite) Append(b wire.Batch) error {
	if err := b.Verify(); err != nil {
		return err
	}
	h := w.view.home
	switch id := (wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()}); {
	case id != h.id || b.BaseOffset() != w.Next() || b.NextOffset() > w.to:
		return fmt.Errorf("rewrite %s: offsets %d to %d of partition %v do not fit %d to %d", h.path, b.BaseOffset(), b.NextOffset(), id, w.Next(), w.to)
	case w.tail.Size()+int64(len(b)) > maxRelative || b.LastOffset()-w.from > maxRelative:
		return wire.Errorf(wire.CodeTooLarge, "offsets %d to %d do not fit one segment", w.from, w.to)
	}
	w.tail.Add(w.from, b, h.every)
	if w.pending = append(w.pending, b...); len(w.pending) < rewriteBuffer {
		return nil
	}
	return w.write()
}

func (w *Rewrite) write() error {
	x := pagecache.Span{From: w.tail.Size() - int64(len(w.pending)), To: w.tail.Size()}
	if _, err := w.file.WriteAt(w.pending, x.From); err != nil {
		return noRoom(err)
	}
	w.pending = w.pending[:0]
	// Starting now keeps the final fsync short.
	if err := writeRange(w.file, x, false); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// Copy appends the log's own batches from Next up to the batch boundary to.
// Damage in between is a *CorruptRange.
func (w *Rewrite) Copy(to wire.Offset) error {
	s := w.view.Scan(w.Next(), to)
	for {
		b, err := s.Next()
		if err == nil {
			err = w.Append(b)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// Finish writes the indexes and makes the new files durable.
func (w *Rewrite) Finish() error {
	// Swap would otherwise wait for this, as the owner of the log.
	if err := w.view.home.release(w.to); err != nil {
		return err
	}
	h := w.view.home
	if w.Next() != w.to {
		return fmt.Errorf("rewrite %s: batches end at offset %d, not %d", h.path, w.Next(), w.to)
	}
	if err := w.write(); err != nil {
		return err
	}
	if err := syncFile(w.file); err != nil {
		return err
	}
	maps := new(indexMaps)
	for _, k := range index.Kinds {
		m, err := w.writeIndex(k)
		if err != nil {
			maps.close()
			return noRoom(err)
		}
		maps[k] = m
	}
	w.maps = maps
	w.tail.MarkWritten()
	w.tail.TakeRecent()
	for _, s := range w.old[:min(len(w.old), maxHeld)] {
		if _, err := h.files.take(s); err == nil {
			w.held = append(w.held, s)
		}
	}
	return nil
}

func (w *Rewrite) writeIndex(x index.Kind) (vfs.Mapping, error) {
	f, err := w.view.home.fs.Open(w.name(x.Suffix()), vfs.CreateNew)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := w.tail.Pending().Write(f, x, w.tail.Trailer(x, w.view.home.id, w.from), buffers); err != nil {
		return nil, err
	}
	if err := syncFile(f); err != nil {
		return nil, err
	}
	return f.Map(int64(w.tail.Len() * x.Width()))
}

// Close releases the old segments, and removes the new files unless they were
// swapped in. It may wait for the disk.
func (w *Rewrite) Close() {
	for _, s := range w.held {
		s.done()
	}
	if w.file != nil {
		closing{w.file, w.maps}.close()
		for _, suffix := range [...]string{logSuffix, offsetSuffix, timeSuffix} {
			w.view.home.fs.Remove(w.name(suffix)) // else the next start does
		}
	}
	w.held, w.file, w.maps = nil, nil, nil
}
