package verify

import (
	"errors"
	"fmt"
	"math"

	"github.com/teralog/teralog/wire"
)

// A Fork is where two logs part.
type Fork struct {
	// Shared is the end of the last batch that both logs are known to have, or 0. If they have
	// nothing to compare, it is the end of the range that was searched.
	Shared wire.Offset
	// Differs says that the local log has a batch that the source has lost or replaced. Otherwise
	// compaction has made the batches from Shared on incomparable.
	Differs bool
	End     wire.Offset // of the local log
}

// A Log returns batches, committed or not by their transactions, from an offset on.
type Log func(from wire.Offset, maxBytes uint32) (wire.FetchResult, error)

var errUncommitted = errors.New("a leader waits for its replicas")

// FindFork compares two logs below limit. A batch keeps its offsets, append time and checksum when it is
// copied, and logs that share one share all before it. So the search goes backwards in growing
// steps, and reads one batch of each log if they agree.
func FindFork(local, source Log, limit wire.Offset) (Fork, error) {
	here, err := local(-1, 1) // first, so that it cannot be ahead of an intact source
	if err != nil {
		return Fork{}, err
	}
	there, err := source(-1, 1)
	if err != nil {
		return Fork{}, err
	}
	limit = min(limit, here.End)
	f := Fork{Shared: min(limit, there.End), Differs: there.End < limit, End: here.End}
	start := max(here.LogStart, there.LogStart)
	for to, step := f.Shared, wire.Offset(1); to > start; to, step = to-step, 2*step {
		found, err := f.search(&cursor{log: local}, &cursor{log: source}, max(to-step, start), to)
		if found || err != nil {
			f.Shared = min(f.Shared, limit)
			return f, err
		}
	}
	if f.Differs {
		f.Shared = 0
	}
	return f, nil
}

// search reports whether the logs share a batch in [from, to).
func (f *Fork) search(local, source *cursor, from, to wire.Offset) (found bool, _ error) {
	for from < to {
		a, err := local.batchAt(from)
		if err != nil {
			return false, err
		}
		b, err := source.batchAt(from)
		switch {
		case err != nil:
			return false, err
		case SameBatch(a, b):
			f.Shared, found = a.NextOffset(), true
		case a.Count() > 0 && b.Count() > 0:
			f.Differs = true
			return found, nil
		case a.Count()+b.Count() > 0 && !found:
			f.Shared = 0
		}
		from = min(a.NextOffset(), b.NextOffset())
	}
	return found, nil
}

// SameBatch reports whether two headers are of copies of one batch, which compaction may have thinned.
func SameBatch(a, b wire.Batch) bool {
	compacted := min(a.Count(), b.Count()) <= int(a.LastOffsetDelta())
	return a.BaseOffset() == b.BaseOffset() && a.NextOffset() == b.NextOffset() && a.AppendTime() == b.AppendTime() &&
		(compacted || a.RecordsCRC() == b.RecordsCRC())
}

// Scan visits the batches in [from, to) until visit returns false.
func (l Log) Scan(from, to wire.Offset, visit func(wire.Batch) bool) error {
	for c := (cursor{log: l}); from < to; {
		b, err := c.batchAt(from)
		if err != nil || !visit(b) {
			return err
		}
		from = b.NextOffset()
	}
	return nil
}

// A cursor reads a log forwards, in growing pages.
type cursor struct {
	log      Log
	data     []byte
	maxBytes uint32
}

// batchAt returns an empty batch for a damaged range.
func (c *cursor) batchAt(offset wire.Offset) (wire.Batch, error) {
	for fetched := false; ; fetched = true {
		for b, err := range wire.Batches(c.data) {
			if err != nil || b.NextOffset() > offset {
				return b, err
			}
			c.data = c.data[len(b):]
		}
		if fetched {
			return nil, errUncommitted
		}
		r, err := c.log(offset, max(c.maxBytes, 1))
		switch {
		case err != nil:
			return nil, err
		case r.Code == wire.CodeCorrupt:
			return wire.EmptyBatch(wire.PartitionID{}, offset, offset+min(max(r.CorruptTo-offset, 1), math.MaxInt32), 0, 0), nil
		case r.Code != wire.CodeOK:
			return nil, fmt.Errorf("offset %d: %w", offset, r.Code)
		}
		c.data, c.maxBytes = r.Data, min(max(4*c.maxBytes, 16<<10), pageBytes)
	}
}
