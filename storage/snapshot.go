package storage

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// restoreProducers rebuilds the producer state at the log end from the newest valid
// snapshot and the batches after it. Without a snapshot it replays from offset from.
func (l *Log) restoreProducers(from wire.Offset) error {
	state := producer.New(l.o.producerLimits())
	for _, at := range slices.Backward(l.snapshots) {
		p, err := readProducers(l.home, at, l.o)
		if err == nil {
			state, from = p, at
			break
		}
		if noDescriptors(err) { // the snapshot may be good, and the only record of a producer
			return err
		}
		l.report.Rebuilt = append(l.report.Rebuilt, path.Base(segmentName("", at, snapshotSuffix)))
	}
	l.unsnapped = 0
	if chunk, err := state.LoadAborted(l.home, l.home.id, l.firstBase()); err != nil {
		l.report.Rebuilt = append(l.report.Rebuilt, path.Base(segmentName("", chunk, txnIndexSuffix)))
		l.unsnapped = l.o.SnapshotBytes // the next checkpoint writes the index again
		scan := producer.NewAbortedScan(from)
		if err := l.View().eachBatch(l.firstBase(), scan.Add); err != nil {
			return err
		}
		state.SetAborted(scan)
	}
	err := l.View().eachBatch(from, func(b wire.Batch) {
		state.Replay(b)
		l.unsnapped += int64(b.Len())
	})
	l.producers.Replace(state)
	l.forgetAborted(l.cleaned.end())
	l.publish()
	return err
}

func readProducers(h *home, at wire.Offset, o Options) (*producer.State, error) {
	b, err := readState(statefile.SnapshotFile, h.fs, segmentName(h.path, at, snapshotSuffix))
	if err != nil {
		return nil, err
	}
	p, id, of, err := producer.Decode(b, o.producerLimits())
	if err == nil && (of != at || id != h.id) {
		err = fmt.Errorf("%w: snapshot of partition %v at offset %d under the name of %v at %d", wire.ErrCorrupt, id, of, h.id, at)
	}
	return p, err
}

// eachBatch calls note with the header of each batch at or after from, and with the
// whole of a control batch.
func (v *View) eachBatch(from wire.Offset, note func(wire.Batch)) error {
	for i := v.holds(from); i <= len(v.sealed); i++ {
		s, x := v.picture(i)
		if x.Size() == 0 || x.End() <= from {
			continue
		}
		if err := s.eachBatch(x, from, note); err != nil {
			return err
		}
	}
	return nil
}

func (s *segment) eachBatch(x *index.Index, from wire.Offset, note func(wire.Batch)) error {
	f, err := s.home.files.take(s)
	if err != nil {
		return err
	}
	defer s.done()
	w, _, err := s.walkFrom(f, x, index.Query{Rel: clamp(int64(from - s.base)), Pos: math.MaxUint32})
	if err != nil {
		return err
	}
	w.close()
	var failed error
	err = s.walk(f, w.pos, w.next, x.Size(), x.End(), func(b wire.Batch, pos int64) {
		switch {
		case b.BaseOffset() < from || failed != nil:
		case !b.Control():
			note(b)
		default:
			whole := make(wire.Batch, b.Len())
			if _, failed = f.ReadAt(whole, pos); failed != nil {
				return
			}
			if whole.Verify() != nil {
				s.home.damage.add(b.BaseOffset(), b.NextOffset())
				return
			}
			note(whole)
		}
	})
	return cmp.Or(err, failed)
}

// rewindProducers returns the sequences to carry across a truncation to offset to.
// There are none unless every batch that it removes can still be read.
func (l *Log) rewindProducers(to wire.Offset) producer.Rewind {
	r := l.producers.Rewind(to)
	err := l.View().eachBatch(to, r.Cut)
	if err != nil || l.home.damage.within(to, l.tail.End()) != nil || to < l.cleaned.end() {
		return producer.Rewind{}
	}
	return r
}

// saveRewound adds the sequences of r to the snapshot from which the state at offset to
// is rebuilt, so that a crash at any point of the truncation keeps them.
func (l *Log) saveRewound(r producer.Rewind, to wire.Offset) error {
	after, _ := slices.BinarySearch(l.snapshots, to+1)
	if r.Empty() || after == 0 {
		return nil
	}
	at := l.snapshots[after-1]
	r = r.Clone()
	err := l.View().eachBatch(at, func(b wire.Batch) {
		if !b.Control() {
			r.Cut(b) // the replay of an older batch restores its producer
		}
	})
	if err != nil || r.Empty() {
		return err
	}
	name := segmentName(l.home.path, at, snapshotSuffix)
	snapshot, err := readState(statefile.SnapshotFile, l.home.fs, name)
	if errors.Is(err, wire.ErrCorrupt) {
		return nil // restoreProducers reports it
	}
	if err != nil {
		return err
	}
	if extended := r.AddTo(snapshot, l.o.producerLimits()); extended != nil {
		return writeState(statefile.SnapshotFile, l.home.fs, name, extended)
	}
	return nil
}
