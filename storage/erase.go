package storage

import (
	"io"

	"github.com/teralog/teralog/wire"
)

// FindErased looks for the first of some records that the log's segments still hold, also below its start.
// It reads about maxBytes. rest begins with that record if found, and else with those that it has not looked for.
// Damage is an error, since it may hide one.
func (v *View) FindErased(records wire.ErasedRecords, maxBytes int) (rest wire.ErasedRecords, found bool, _ error) {
	var scratch []byte
	for rest = records.Within(v.FirstBase(), v.End()); len(rest) > 0 && maxBytes > 0; {
		s := v.Scan(rest[0].Offset, v.End())
		s.chunk = 1
		b, err := s.Next()
		if err == io.EOF {
			return nil, false, nil
		}
		removed := 0
		if err == nil {
			scratch, removed, err = b.AppendErased(scratch[:0], rest)
		}
		if err != nil || removed > 0 {
			return rest, err == nil, err
		}
		rest, maxBytes = rest.Within(b.NextOffset(), v.End()), maxBytes-len(b)
	}
	return rest, false, nil
}

// OlderValues returns the first limit records that compaction would remove in favour of some records of the log. A transaction
// counts only if it has been committed below stable. It calls pause with the size of each batch that it has read.
func (v *View) OlderValues(records wire.ErasedRecords, stable wire.Offset, limit int, pause func(bytes int)) (older wire.ErasedRecords, _ error) {
	d := wire.Decoder{MaxRecords: maxRelative}
	defer d.Release()
	eachKeyed := func(from, to wire.Offset, f func(wire.Batch, *wire.Record)) error {
		for s := v.Scan(from, v.End()); ; { // a batch may reach across to
			b, err := s.Next()
			if err == io.EOF || err == nil && b.BaseOffset() >= to {
				return nil
			}
			if err == nil && !b.Control() && b.Validate(&d) == nil { // compaction leaves a malformed batch alone too
				err = b.Records(&d, func(r *wire.Record) error {
					if r.Key != nil {
						f(b, r)
					}
					return nil
				})
			}
			if err != nil {
				return err
			}
			pause(len(b))
		}
	}
	if records = records.Within(v.Start(), v.End()); len(records) == 0 {
		return nil, nil
	}
	latest, end := map[string]wire.Offset{}, records[len(records)-1].Offset+1
	err := eachKeyed(records[0].Offset, end, func(b wire.Batch, r *wire.Record) {
		if len(records.Within(r.Offset, r.Offset+1)) > 0 && records.Has(b.Position(r)) && (!b.Transactional() || r.Offset < stable && !v.isAborted(b)) {
			latest[string(r.Key)] = r.Offset
		}
	})
	if err != nil || len(latest) == 0 {
		return nil, err
	}
	err = eachKeyed(v.Start(), end, func(b wire.Batch, r *wire.Record) {
		if r.Offset < latest[string(r.Key)] && len(older) < limit {
			older = append(older, b.Position(r))
		}
	})
	return older, err
}

// PlanErasure returns the work that removes records from the segment that holds the first of them. It returns nil if
// that segment is about to be deleted, or is not in a recovery point yet; it seals the segment for that. The owner calls it.
func (l *Log) PlanErasure(records wire.ErasedRecords) (*Purge, error) {
	v, first := l.View(), records[0].Offset
	if l.broken != nil || first >= l.active.base {
		return nil, l.Roll()
	}
	i, j := overlapping(l.sealed, first, first+1)
	if i == j {
		return nil, nil
	}
	s := l.sealed[i]
	end := s.final.End()
	if end <= l.start || end > l.point.SegmentBase {
		return nil, nil
	}
	records = records.Within(first, end)
	return &Purge{log: l, view: v, segment: s, before: wire.Offset(s.purged.Load()), erased: records,
		until: records[len(records)-1].Offset + 1, scanner: v.Scan(first, end)}, nil
}
