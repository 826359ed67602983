package delay

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

const (
	maxScanBytes = 16 * maxBacklogBytes // of one TombstoneScan.Read
	keyOverhead  = 32
)

// ErrTombstones says that a Backlog has more tombstones than a cut carries.
var ErrTombstones = fmt.Errorf("over %d MiB of tombstones wait in one partition; in the source, "+
	"let the delay topic's owner and writers write to the target, or unseal the target until they are taken", maxBacklogBytes>>20)

// A TombstoneScan finds the committed tombstones of a Backlog whose records stay out of the cuts. Such a backlog
// can have any size, so one scan serves successive cuts. The zero value is at the beginning.
type TombstoneScan struct {
	committed []wire.CancelledKey
	open      map[wire.ProducerID][]wire.CancelledKey
	bytes     int
}

// Read continues with the batches of read, as Coordinator.Untaken takes them, and returns all tombstones so far.
// It may be called again after ErrBacklog or ErrTombstones, but after no other error.
func (s *TombstoneScan) Read(b Backlog, read func() ([]byte, error)) (Untaken, error) {
	for size := 0; size < maxScanBytes && s.bytes <= maxBacklogBytes; {
		data, err := read()
		if err != nil || len(data) == 0 {
			return Untaken{Cancelled: slices.Collect(slices.Chunk(s.committed, wire.MaxCancelledKeys))}, err
		}
		size += len(data)
		for batch, err := range wire.Batches(data) {
			if err == nil {
				err = s.add(b, batch)
			}
			if err != nil {
				return Untaken{}, err
			}
		}
	}
	if s.bytes > maxBacklogBytes {
		return Untaken{}, ErrTombstones
	}
	return Untaken{}, ErrBacklog
}

func (s *TombstoneScan) add(b Backlog, batch wire.Batch) error {
	if s.open == nil {
		s.open = map[wire.ProducerID][]wire.CancelledKey{}
	}
	producer, _, _ := batch.Producer()
	if marker, ends := batch.Marker(); ends {
		if marker.Commit {
			s.committed = append(s.committed, s.open[producer]...)
		}
		delete(s.open, producer)
		return nil
	}
	for next := (position{offset: b.From}); next.offset < batch.NextOffset(); {
		st := step{next: next, maxBatchBytes: b.MaxBatchBytes}
		if err := st.read(&wire.FetchResult{Data: batch}); err != nil {
			return err
		}
		for _, k := range st.keys {
			s.bytes += len(k.Key) + keyOverhead
			if batch.Transactional() {
				s.open[producer] = append(s.open[producer], k)
			} else {
				s.committed = append(s.committed, k)
			}
		}
		next = st.next
	}
	return nil
}
