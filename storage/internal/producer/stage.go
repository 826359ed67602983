package producer

import (
	"cmp"
	"errors"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Rules adjust the checks of one write. They convert from storage.Rules, which
// documents the fields.
type Rules struct {
	AnySequence  bool
	Unsequenced  bool
	StaleRouting bool
	Conditional  bool
	Offset       wire.Offset
	Txn          int64
	Refusal      error
	Unverified   error
	Thinned      wire.Batch
}

// ErrConflict means that a conditional write would not get Rules.Offset.
var ErrConflict = errors.New("offset conflict")

func (r Rules) checkOffset(at wire.Offset) error {
	if r.StaleRouting {
		return wire.CodeStaleRouting
	}
	if r.Conditional && at != r.Offset {
		return ErrConflict
	}
	return r.Refusal
}

// A Duplicate gives the offsets of the original of a retried batch, inclusive. Both
// are -1 for a marker, or if the original is no longer remembered.
type Duplicate struct{ First, Last wire.Offset }

// An undoRecord lets Drop reverse one staged batch.
type undoRecord struct {
	producer *producer
	previous producer  // its value before the batch
	created  bool      // the batch introduced the producer
	victim   *producer // evicted for it; only pinned and staged producers were older
	batch    wire.Batch
}

// Stage checks b, which would get offset at, against the log and the batches staged
// so far. Unless b is a duplicate or refused, it is applied until Commit or Drop.
// storage.Producers lists the errors.
func (p *State) Stage(b wire.Batch, at wire.Offset, now mem.Now, r Rules) (dup Duplicate, isDup bool, err error) {
	id, epoch, _ := b.Producer()
	if id == wire.NoProducer {
		if b.Transactional() {
			return Duplicate{}, false, errNotInTxn
		}
		return Duplicate{}, false, r.checkOffset(at)
	}
	x := p.find(id, now)
	known := x != nil
	if !known {
		x = &producer{id: id, epoch: epoch, lastAppend: now.Wall}
	}
	s, isDup, err := x.check(b, known, r)
	if isDup {
		return Duplicate{First: s.base, Last: s.last()}, true, nil
	}
	if r.Refusal != nil && (err == wire.CodeOutOfOrderSequence || err == wire.CodeUnknownProducer) {
		err = r.Refusal // an earlier refusal has made the gap
	}
	if err = cmp.Or(err, r.checkOffset(at)); err != nil {
		return Duplicate{}, false, err
	}
	var victim *producer
	if !known {
		if victim, err = p.makeRoom(b, now); err != nil {
			return Duplicate{}, false, err
		}
		p.insert(x)
	}
	if r.Thinned != nil { // the state must be the one that a replay gives
		b = r.Thinned
	}
	p.undo = append(p.undo, undoRecord{producer: x, previous: *x, created: !known, victim: victim, batch: b})
	x.apply(b.RestoreProducer(), at, now.Wall)
	return Duplicate{}, false, nil
}

// staged reports whether x has a staged batch, so that Drop may need it.
func (p *State) staged(x *producer) bool {
	return slices.ContainsFunc(p.undo, func(c undoRecord) bool { return c.producer == x })
}

// Appended records that bs are in the log with the given append time. A leader has
// staged them; on a follower nothing is staged and they are replayed.
func (p *State) Appended(bs []wire.Batch, time int64) {
	for _, c := range p.undo {
		c.producer.lastAppend = max(c.producer.lastAppend, time)
		if c.batch.Transactional() {
			p.txns.apply(c.batch, c.previous.txn.number)
		}
	}
	if len(p.undo) == 0 {
		for _, b := range bs {
			p.Replay(b)
		}
	}
}

// Commit keeps the staged batches, which have been appended.
func (p *State) Commit() {
	for _, c := range p.undo {
		p.touch(c.producer)
	}
	p.clearUndo()
}

// Drop undoes the staged batches.
func (p *State) Drop() {
	for _, c := range slices.Backward(p.undo) {
		if x := c.victim; x != nil {
			p.byID[x.id] = x
			p.linkAfter(x.older, x)
		}
		if c.created {
			p.remove(c.producer)
			continue
		}
		c.previous.older, c.previous.newer = c.producer.older, c.producer.newer
		*c.producer = c.previous
	}
	p.clearUndo()
}

func (p *State) clearUndo() {
	clear(p.undo)
	p.undo = p.undo[:0]
}
