package tier

import (
	"math"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// FindTime returns the first remote offset below bound whose time by c is at least
// at, and that time; -1 if there is none. It may decompress batches.
func (t *Tier) FindTime(id wire.PartitionID, c storage.Clock, at int64, bound wire.Offset) (offset wire.Offset, time int64, err error) {
	ptr, _ := lookup(t.Image(), id)
	return t.findTime(id, ptr, c, at, bound)
}

func (t *Tier) findTime(id wire.PartitionID, ptr pointer, c storage.Clock, at int64, bound wire.Offset) (offset wire.Offset, time int64, err error) {
	s := search{Tier: t, id: id, clock: c, from: ptr.start, to: bound}
	return s.findFirst(ptr.manifest, at)
}

func (s *search) findFirst(root ref, at int64) (offset wire.Offset, time int64, err error) {
	offset = -1
	s.enter = func(r ref) bool { return offset < 0 && r.time(s.clock) >= at }
	s.visit = func(o wire.Offset, when int64) {
		if offset < 0 && when >= at {
			offset, time = o, when
		}
	}
	err = s.walk(root)
	keepPath(s.nodes, s.id, s.entered, err)
	return offset, time, err
}

// FindGreatest is FindTime for the greatest event time below bound.
func (t *Tier) FindGreatest(id wire.PartitionID, bound wire.Offset) (wire.Offset, int64, error) {
	ptr, _ := lookup(t.Image(), id)
	return t.findGreatest(id, ptr, bound)
}

func (t *Tier) findGreatest(id wire.PartitionID, ptr pointer, bound wire.Offset) (wire.Offset, int64, error) {
	best := int64(math.MinInt64)
	s := search{Tier: t, id: id, clock: storage.EventTime, from: ptr.start, to: bound}
	s.enter = func(r ref) bool {
		if s.from <= r.base && r.end <= s.to {
			best = max(best, r.maxTime)
		}
		return r.maxTime > best
	}
	s.visit = func(_ wire.Offset, when int64) { best = max(best, when) }
	if err := s.walk(ptr.manifest); err != nil {
		keepPath(s.nodes, id, s.entered, err)
		return -1, 0, err
	}
	return s.findFirst(ptr.manifest, best)
}

// A search visits, in order, the records in [from, to) under the refs that it enters.
type search struct {
	*Tier
	id       wire.PartitionID
	clock    storage.Clock
	from, to wire.Offset
	enter    func(ref) bool
	visit    func(offset wire.Offset, time int64)
	entered  []ancestor
}

func (s *search) wants(r ref) bool { return max(r.base, s.from) < min(r.end, s.to) && s.enter(r) }

func (s *search) walk(r ref) error {
	if !s.wants(r) {
		return nil
	}
	if r.kind == kindBlock {
		return s.walkBlock(r)
	}
	n, err := s.node(s.id, r)
	if err == nil {
		s.entered = append(s.entered, ancestor{r, n})
	}
	for i := 0; err == nil && i < len(n.children); i++ {
		err = s.walk(n.children[i])
	}
	return err
}

func (s *search) walkBlock(r ref) error {
	k, err := s.block(s.id, r, false)
	if err != nil {
		return err
	}
	defer k.release()
	decoder := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}
	defer decoder.Release()
	for at := max(r.base, s.from); at < min(r.end, s.to) && s.enter(r); {
		var b wire.Batch
		if b, at, err = k.find(at, r.end, 1); err != nil {
			return err
		}
		if !s.wants(summarize(b)) {
			continue
		}
		err = b.Records(&decoder, func(record *wire.Record) error {
			if s.clock == storage.AppendTime {
				record.Time = b.AppendTime()
			}
			if s.from <= record.Offset && record.Offset < s.to {
				s.visit(record.Offset, record.Time)
			}
			return nil
		})
		if err != nil {
			return &storage.CorruptRange{From: b.BaseOffset(), To: at}
		}
	}
	return nil
}

// Backlog estimates the remote offsets [from, to) without waiting for the store.
// Until the index is cached, Oldest is interpolated too.
func (t *Tier) Backlog(id wire.PartitionID, from, to wire.Offset) storage.Backlog {
	ptr, _ := lookup(t.Image(), id)
	all, first := ptr.manifest, ptr.oldest
	offsets := float64(max(all.end-all.base, 1))
	b := storage.Backlog{Records: int64(to - from), Bytes: int64(float64(all.bytes) * float64(to-from) / offsets),
		Oldest: first.maxAppend + int64(float64(all.maxAppend-first.maxAppend)*float64(from-all.base)/offsets)}
	if all.base <= from && from < all.end {
		if r, _, err := t.locate(id, all, from); err == nil {
			b.Oldest = r.maxAppend
		}
	}
	return b
}
