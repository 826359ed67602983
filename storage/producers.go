package storage

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/wire"
)

// Producers keeps each producer's sequence in order, whether batches are repeated,
// late or lost. It belongs to the log's owner.
//
// The owner stages each batch before appending it, which checks it against the log
// and the batches staged so far. It then calls Commit if the append succeeded, and
// otherwise Drop.
//
// A producer is forgotten when its last append is older than the retention. At
// MaxProducers a new one replaces the longest idle, if that has no open transaction and has
// been idle for 15 minutes and a hundredth of the retention. Otherwise the new one is refused.
type Producers producer.State

func (p *Producers) state() *producer.State { return (*producer.State)(p) }

func (o Options) producerLimits() producer.Limits {
	return producer.Limits{Retention: o.ProducerRetention, Max: o.MaxProducers}
}

// Len returns how many producers are known.
func (p *Producers) Len() int { return p.state().Len() }

// DefaultMaxProducers is the default of Options.MaxProducers.
const DefaultMaxProducers = 100_000

// Unfinished counts the producers that a new one cannot replace. It returns 0 while fewer
// than half of MaxProducers are known.
func (p *Producers) Unfinished(now mem.Now) int { return p.state().Unfinished(now) }

// Expire forgets the idle producers, and returns the wall time at which the next one expires, or
// math.MaxInt64. A follower keeps them a little longer than its leader. With early, those without
// transactions are kept only for as long as they may retry.
func (p *Producers) Expire(now mem.Now, follower, early bool) (next int64) {
	return p.state().ExpireAs(now, follower, early)
}

// Holds reports whether b is among its producer's last batches.
func (p *Producers) Holds(b wire.Batch) bool { return p.state().Holds(b) }

// Stage checks the batch b, which would get offset at. A batch without producer
// always passes.
//
// isDup: b is in the log already, at dup; First -1: it was, before the last five.
// An error is a wire.Code, definite: UNKNOWN_PRODUCER (its first sequence is not
// 0 and nothing is known of it), OUT_OF_ORDER_SEQUENCE (a gap, or a new epoch
// that does not begin at 0), SEQUENCE_REUSED (the sequences are taken by other
// records), FENCED_PRODUCER (a newer epoch is known), BUSY (too many producers).
func (p *Producers) Stage(b wire.Batch, at wire.Offset, now mem.Now) (dup Appended, isDup bool, err error) {
	dup, isDup, err = p.StageWith(b, at, now, Rules{})
	if wire.CodeOf(err) == wire.CodeSequenceReused {
		err = wire.CodeSequenceReused // StageWith may wrap it
	}
	return dup, isDup, err
}

// StageWith is Stage under the rules r. It also takes markers; a repeated one is
// a duplicate with First -1. Its further errors, all definite, are a *Conflict,
// INVALID_TXN_STATE, CONCURRENT_TXN and FENCED_COORDINATOR.
func (p *Producers) StageWith(b wire.Batch, at wire.Offset, now mem.Now, r Rules) (dup Appended, isDup bool, err error) {
	original, isDup, err := p.state().Stage(b, at, now, producer.Rules(r))
	if isDup {
		return Appended{First: original.First, Last: original.Last, Time: -1}, true, nil
	}
	if err == producer.ErrConflict {
		err = &Conflict{Expected: r.Offset, End: at}
	}
	return Appended{}, false, err
}

// Commit keeps what was staged since the last Commit or Drop: it is in the log.
func (p *Producers) Commit() { p.state().Commit() }

// Drop undoes what was staged since the last Commit or Drop.
func (p *Producers) Drop() { p.state().Drop() }

// A ProducerStatus is what a log knows of one producer. Figures that it lacks are -1.
type ProducerStatus struct {
	ID               wire.ProducerID
	Epoch            int16
	LastSequence     int32
	LastAppend       int64       // ms
	CoordinatorEpoch wire.Epoch  // of its last marker
	TxnStart         wire.Offset // of its open transaction
}

// List describes the producers that have not expired.
func (p *Producers) List(now mem.Now) (all []ProducerStatus) {
	for _, s := range p.state().List(now) {
		all = append(all, ProducerStatus(s))
	}
	return all
}
