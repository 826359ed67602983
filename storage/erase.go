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
