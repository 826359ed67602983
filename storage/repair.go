package storage

import (
	"errors"
	"fmt"
	"path"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/wire"
)

// A Repair rewrites one damaged or missing segment from its intact batches and
// those of other replicas. It alternates Missing and Supply until nothing is
// missing, and then ends like any Rewrite.
type Repair struct {
	*Rewrite
	missing   CorruptRange
	producers bool // a supplied batch has a producer
	compacted bool // one lacks records
}

// Repair starts the repair of the damage at offset at, which lies in [Start, ActiveBase).
func (v *View) Repair(at wire.Offset) (*Repair, error) {
	to := at + 1
	if s, x := v.picture(v.holds(at)); at < s.base { // no file holds it
		to = s.base
	} else if at >= x.End() {
		to = v.nextBase(s)
	}
	w, err := v.Rewrite(at, to)
	if err != nil {
		return nil, err
	}
	return &Repair{Rewrite: w}, nil
}

// Missing copies intact batches up to the next damage, and returns the part of
// it that lies in one leader epoch. An empty range means that the segment is whole.
func (r *Repair) Missing() (CorruptRange, wire.Epoch, error) {
	v := r.view
	if r.tail.Size() >= v.home.options.Load().SegmentBytes/2 {
		r.Shorten()
	}
	for {
		var bad *CorruptRange
		if err := r.Copy(r.to); !errors.As(err, &bad) {
			return CorruptRange{}, wire.NoEpoch, err
		}
		if bad.To <= r.Next() {
			return CorruptRange{}, wire.NoEpoch, bad
		}
		if bad.To > v.start {
			from := max(r.Next(), v.start)
			epoch, end := v.EpochEnd(epochAt(v.epochs, from))
			if epoch == wire.NoEpoch { // the history was rebuilt without these batches
				end = bad.To
			}
			r.missing = CorruptRange{from, min(bad.To, r.to, end)}
			return r.missing, epoch, nil
		}
		if err := r.skipTrimmed(bad.To); err != nil {
			return CorruptRange{}, wire.NoEpoch, err
		}
	}
}

// skipTrimmed covers damaged offsets below the log start with an empty batch.
// Other replicas may have deleted those records.
func (r *Repair) skipTrimmed(to wire.Offset) error {
	return r.Append(wire.EmptyBatch(r.view.home.id, r.Next(), to, epochAt(r.view.epochs, r.Next()), max(r.tail.MaxAppend(), 0)))
}

// Supply appends another replica's batches for the start of the range that
// Missing returned. If they are at fault, the error wraps wire.ErrCorrupt.
func (r *Repair) Supply(data []byte) error {
	v := r.view
	for b, err := range wire.Batches(data) {
		if err == nil {
			err = b.Verify()
		}
		if err != nil {
			return err
		}
		if from, to := max(b.BaseOffset(), r.Next()), min(b.NextOffset(), r.missing.To); b.Count() == 0 && from < to {
			b = b.ClipEmpty(from, to)
		}
		if err := r.alignStart(b.BaseOffset()); err != nil {
			return err
		}
		if b.BaseOffset() != r.Next() || b.NextOffset() > r.missing.To || b.LeaderEpoch() != v.EpochBefore(b.NextOffset()) {
			return fmt.Errorf("%w: got offsets %d to %d of epoch %d for %d to %d", ErrMisaligned, b.BaseOffset(), b.NextOffset(), b.LeaderEpoch(), r.Next(), r.missing.To)
		}
		if err := r.Append(b); err != nil {
			return err
		}
		id, _, _ := b.Producer()
		r.producers = r.producers || id != wire.NoProducer || b.Count() == 0
		r.compacted = r.compacted || lacksRecords(b)
	}
	return nil
}

// alignStart prepares for a batch at base that holds the log start.
func (r *Repair) alignStart(base wire.Offset) error {
	switch start := r.view.start; {
	case base > start || base == r.Next():
	case base > r.Next():
		return r.skipTrimmed(base)
	case len(r.old) == 0 && r.tail.Size() == 0 && r.from == start:
		r.from, r.tail = base, index.New(base)
	}
	return nil
}

// Shorten ends the new segment at Next and reports whether it did. That is
// possible if it holds batches and replaces no file.
func (r *Repair) Shorten() bool {
	ok := len(r.old) == 0 && r.tail.Size() > 0
	if ok {
		r.to = r.Next()
	}
	return ok
}

// HasProducers reports whether the supplied batches bear on the producer state.
func (r *Repair) HasProducers() bool { return r.producers }

// replayName is an empty file that says that the producer state on disk lacks
// repaired batches. Recovery cannot tell, since the damage is gone.
const replayName = "replay-due"

// A replayPhase tracks the result of a Replay on its way to the disk.
type replayPhase uint8

const (
	replayNone      replayPhase = iota
	replayDue                   // the marker exists
	replayInstalled             // the state in memory is complete
	replayCaptured              // by a Checkpoint
	replaySaved                 // the marker may go
)

func (p *replayPhase) advance(from replayPhase) {
	if *p == from {
		*p++
	}
}

// MarkReplay durably notes that a Replay is due. The owner calls it before it
// swaps in batches that the producer state has missed.
func (l *Log) MarkReplay() error {
	if err := l.home.setMarker(replayName, true); err != nil {
		return err
	}
	l.replayPhase = replayDue
	return nil
}

// ReplayDue reports whether a Replay has yet to follow MarkReplay, also across restarts.
func (l *Log) ReplayDue() bool { return l.replayPhase == replayDue }

// CancelReplay accepts the state in memory as complete. The mark goes once a
// recovery point holds that state. The owner calls it.
func (l *Log) CancelReplay() {
	l.dirty, l.unsnapped, l.home.newNames = true, l.o.SnapshotBytes, true
	l.replayPhase.advance(replayDue)
}

// SettleReplay removes the mark once a recovery point holds the result of the
// Replay, and otherwise does nothing. The owner calls it.
func (l *Log) SettleReplay() {
	if l.replayPhase == replaySaved {
		l.replayPhase = replayNone
		l.home.fs.Remove(path.Join(l.home.path, replayName)) // else the next start replays again
	}
}

// A Replay rebuilds producer and transaction state from the whole log, after the
// repair of batches that the state has missed.
type Replay struct {
	log   *Log
	next  wire.Offset
	state *producer.State
}

// Replay starts one. The owner calls it.
func (l *Log) Replay() *Replay {
	first := l.View().FirstBase()
	return &Replay{l, first, l.producers.Before(first)}
}

// Run reads the log up to its end. It may run beside the owner.
func (r *Replay) Run() error {
	v := r.log.View()
	return v.eachBatch(r.next, func(b wire.Batch) {
		r.state.Replay(b)
		r.next = b.NextOffset()
		// No repair brings back a marker below the log start. A transaction with
		// records beyond the start opens again at those.
		if r.next <= v.Start() {
			r.state.ForgetOpenTxns()
		}
	})
}

// Install reads the rest and replaces the log's state, and the snapshots that
// were taken of it. The owner calls it, unless the log was truncated meanwhile.
// No Checkpoint may be running, and no earlier one may run or be reported later.
func (r *Replay) Install() error {
	l := r.log
	if err := r.Run(); err != nil {
		return err
	}
	first := l.View().FirstBase()
	if err := l.ensureSnapshot(first); err != nil {
		return err
	}
	l.producers.Replace(r.state)
	l.forgetAborted(l.cleaned.end())
	l.CancelReplay()
	l.publish()
	return l.dropSnapshots(first)
}
