package storage

import (
	"errors"
	"hash/crc32"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// vouched makes the tail as the recovery point describes its segment.
func (r *recovery) vouched(size int64) error {
	p := r.point
	if size < p.Position {
		return r.lost(size)
	}
	t := &r.log.tail
	*t = index.Resume(p.Position, p.Offset, p.GreatestTime, p.AppendTime)
	r.due = p.Offset
	if p.Position > 0 {
		if err := r.vouchedEntries(); err != nil {
			return err
		}
	}
	c := r.in.Clean
	if c != nil && size == p.Position && t.LastPos() == c.Position && t.LastCRC() == c.HeaderCRC {
		return nil
	}
	r.log.report.Clean = false
	if c != nil && t.LastPos() >= 0 && t.LastPos() == c.Position && t.LastCRC() != c.HeaderCRC {
		return r.otherEnd()
	}
	return nil
}

// otherEnd marks the last batch below the recovery point: it is a good one, but
// not the one with which the log was closed. The disk lost a write, or took it
// for another one's.
func (r *recovery) otherEnd() error {
	var head [wire.HeaderSize]byte
	if _, err := r.log.file.ReadAt(head[:], r.log.tail.LastPos()); err != nil {
		return err
	}
	r.log.home.damage.add(wire.Batch(head[:]).BaseOffset(), r.log.tail.End())
	return nil
}

// lost keeps of the recovery point's segment what there is. Offsets that were
// durable and are gone are damage: they are not given out again.
func (r *recovery) lost(size int64) error {
	r.log.report.Lost, r.log.report.Clean = r.point.Offset, false
	if err := r.readopt(r.log.active, size, r.point.Offset); err != nil {
		return err
	}
	r.keep(r.log.active)
	r.log.home.files.unpin(r.log.active)
	r.log.active, r.due = nil, r.point.Offset
	return nil
}

// vouchedEntries reads the segment's index below the point, or makes it again
// from the headers.
func (r *recovery) vouchedEntries() error {
	s, p := r.log.active, r.point
	if r.loadEntries(int(p.IndexCount)) {
		return r.readEnds()
	}
	r.log.report.Rebuilt = append(r.log.report.Rebuilt, s.name(offsetSuffix)[len(r.log.home.path)+1:])
	t := index.New(s.base)
	err := s.walk(r.log.file, 0, s.base, p.Position, p.Offset, func(b wire.Batch, pos int64) {
		t.AddAt(pos, s.base, b, r.log.home.every)
	})
	t.SkipTo(p.Position, p.Offset) // the last batches may be damaged
	r.log.tail = t
	return err
}

// loadEntries reads the n entries the recovery point vouches for.
func (r *recovery) loadEntries(n int) bool {
	p := r.point
	if n == 0 || p.TimeCount != p.IndexCount || int64(n) > p.Position/wire.HeaderSize {
		return false
	}
	var raw [2]*mem.Buf
	for i, x := range index.Kinds {
		f, err := r.log.home.fs.Open(r.log.active.name(x.Suffix()), vfs.Read)
		if err != nil {
			return false
		}
		raw[i] = buffers.Get(n * x.Width())
		defer raw[i].Release()
		got, _ := f.ReadAt(raw[i].B, 0)
		f.Close()
		if got < len(raw[i].B) || crc32.Checksum(raw[i].B, castagnoli) != [...]uint32{p.IndexCRC, p.TimeCRC}[i] {
			return false
		}
	}
	r.log.tail.LoadEntries(raw[0].B, raw[1].B, [2]uint32{p.IndexCRC, p.TimeCRC})
	return true
}

// readEnds reads the headers of the first and the last batch below the point.
func (r *recovery) readEnds() error {
	s, t := r.log.active, &r.log.tail
	w := newWalker(r.log.file, r.log.home.id, 0, s.base, t.Size(), wire.HeaderSize)
	defer w.close()
	switch b, err := w.header(); {
	case err == nil:
		t.SetFirstBatch(b)
	case !errors.Is(err, wire.ErrCorrupt):
		return err
	}
	e := t.LastEntry()
	visit, loaded := t.SetLastBatch, t.Len()
	if r.in.Clean == nil { // a Progress may have moved the point beyond the entries
		visit = t.Completer(s.base, r.log.home.every)
	}
	err := s.walk(r.log.file, int64(e.Pos), s.base+wire.Offset(e.Rel), t.Size(), t.End(), visit)
	r.indexGrew = t.Len() > loaded
	return err
}
