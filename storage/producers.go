package storage

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// keptBatches is how many batches a producer may have in flight: so many are
// remembered, so that any of them sent again is recognised.
const keptBatches = 5

// A sent is one batch that a producer got into the log.
type sent struct {
	seq, delta int32 // base sequence, lastOffsetDelta; delta -1: see rewoundProducers
	base       wire.Offset
	sum        uint32 // recordsCRC, or anySum
}

// anySum stands for the CRC of a batch that compaction has rewritten.
const anySum = 0

// A producer is what the log knows of one idempotent producer.
type producer struct {
	id         wire.ProducerID
	epoch      int16
	kept       uint8 // batches remembered
	lastAppend int64 // ms by the stamp clock
	batches    [keptBatches]sent
	txn        producerTxn

	older, newer *producer // by last append
}

// Producers keeps each producer's sequence in order, whatever is sent twice,
// late or not at all. It belongs to the log's owner.
//
// A batch is staged before it is appended, against what the log holds and what
// this turn staged already; once the append succeeded the turn is committed,
// otherwise dropped.
//
// A producer is forgotten only when its last append is older than the
// retention. While MaxProducers are younger than that, a new one is refused:
// to make room for it would let an old batch in twice.
type Producers struct {
	retention int64 // ms
	max       int

	byID           map[wire.ProducerID]*producer
	oldest, newest *producer
	undo           []change
	txns           transactions
}

// A change is a producer as it was before a staged batch; kept is 0 for one
// that was not there.
type change struct {
	p     *producer
	was   producer
	new   bool
	batch wire.Batch
}

func newProducers(o Options) *Producers {
	return &Producers{
		retention: o.ProducerRetention.Milliseconds(), max: o.MaxProducers, byID: map[wire.ProducerID]*producer{},
		txns: transactions{view: noTxns, index: indexProgress{saved: new(atomic.Int64)}},
	}
}

// empty reports whether a snapshot would have nothing to say.
func (p *Producers) empty() bool { return len(p.byID) == 0 && len(p.txns.view.aborted) == 0 }

// Len returns how many producers are known.
func (p *Producers) Len() int { return len(p.byID) }

// Holds reports whether b is among its producer's last batches.
func (p *Producers) Holds(b wire.Batch) bool {
	id, epoch, seq := b.Producer()
	x := p.byID[id]
	if x == nil {
		return false
	}
	s, isDup := x.duplicate(epoch, seq, b.LastOffsetDelta(), b.RecordsCRC())
	return isDup && s.base >= 0
}

// Stage judges the batch b, which would get offset at. A batch without producer
// always passes.
//
// isDup: b is in the log already, at dup; First -1: it was, before the last five.
// An error is a wire.Code, definite: UNKNOWN_PRODUCER (its first sequence is not
// 0 and nothing is known of it), OUT_OF_ORDER_SEQUENCE (a gap, or a new epoch
// that does not begin at 0), SEQUENCE_REUSED (the sequences are taken by other
// records), FENCED_PRODUCER (a newer epoch is known), BUSY (too many producers).
func (p *Producers) Stage(b wire.Batch, at wire.Offset, now mem.Now) (dup Appended, isDup bool, err error) {
	return p.StageWith(b, at, now, Rules{})
}

// StageWith is Stage under the rules r. It also takes markers; a repeated one is
// a duplicate with First -1. Its further errors, all definite, are a *Conflict,
// INVALID_TXN_STATE, CONCURRENT_TXN and FENCED_COORDINATOR.
func (p *Producers) StageWith(b wire.Batch, at wire.Offset, now mem.Now, r Rules) (dup Appended, isDup bool, err error) {
	id, epoch, _ := b.Producer()
	if id == wire.NoProducer {
		if b.Transactional() {
			return Appended{}, false, errNotInTxn
		}
		return Appended{}, false, r.checkOffset(at)
	}
	x := p.find(id, now.Wall)
	known := x != nil
	if !known {
		x = &producer{id: id, epoch: epoch, lastAppend: now.Wall}
	}
	s, isDup, err := x.check(b, known, r)
	if isDup {
		return Appended{First: s.base, Last: s.last(), Time: -1}, true, nil
	}
	if err = cmp.Or(err, r.checkOffset(at)); err != nil {
		return Appended{}, false, err
	}
	if !known {
		// Markers and releases pass the limit: nothing else could take their place.
		if !p.room(now.Wall) && !b.Control() && !x.pinned() {
			return Appended{}, false, wire.CodeBusy
		}
		p.insert(x)
	}
	p.undo = append(p.undo, change{p: x, was: *x, new: !known, batch: b})
	x.take(b, at, now.Wall)
	return Appended{}, false, nil
}

func (r Rules) checkOffset(at wire.Offset) error {
	if r.StaleRouting {
		return wire.CodeStaleRouting
	}
	if r.Conditional && at != r.Offset {
		return &Conflict{Expected: r.Offset, End: at}
	}
	return nil
}

// check returns the original if b is a duplicate, or why b may not follow.
func (x *producer) check(b wire.Batch, known bool, r Rules) (original sent, isDup bool, err error) {
	_, epoch, seq := b.Producer()
	switch {
	case b.Control():
		isDup, err = x.checkMarker(b, r)
		return sent{base: -1}, isDup, err
	case epoch < x.epoch:
		return sent{}, false, wire.CodeFencedProducer
	case r.Unsequenced, r.AnySequence && x.kept == 0:
	case !known:
		if seq != 0 && !mem.Mutant("unknown producer accepted") {
			return sent{}, false, wire.CodeUnknownProducer
		}
	default:
		// If a later batch was let in first, the earlier one is missing, not old.
		overtaken := r.AnySequence && x.kept < keptBatches
		if s, dup := x.duplicate(epoch, seq, b.LastOffsetDelta(), b.RecordsCRC()); dup && (s.base >= 0 || !overtaken) {
			return s, true, nil
		}
		if code := x.judge(epoch, seq, b.LastOffsetDelta()); code != wire.CodeOK {
			return sent{}, false, code
		}
	}
	return sent{}, false, x.checkTxn(b, r)
}

// last returns the last offset of the batch, -1 if it is no longer known.
func (s sent) last() wire.Offset {
	if s.base < 0 {
		return -1
	}
	return s.base + wire.Offset(s.delta)
}

// duplicate reports whether the batch with these sequences is in the log, and
// where; base -1 if it is older than what is remembered.
func (x *producer) duplicate(epoch int16, seq, delta int32, sum uint32) (sent, bool) {
	if epoch != x.epoch || x.kept == 0 {
		return sent{}, false
	}
	for _, s := range x.batches[:x.kept] {
		if s.seq == seq && s.delta == delta {
			return s, s.sum == sum || s.sum == anySum
		}
	}
	oldest := x.batches[0]
	if x.kept < keptBatches && oldest.seq == 0 {
		return sent{}, false // all there ever was is remembered
	}
	back := before(oldest.seq, seq)
	return sent{base: -1}, back > 0 && back <= math.MaxInt32/2 && int64(delta) < back
}

// before returns how many sequences b lies before a, 0 to 2^31-1.
func before(a, b int32) int64 { return (int64(a) - int64(b)) & math.MaxInt32 }

// judge returns whether a batch that is no duplicate may follow.
func (x *producer) judge(epoch int16, seq, delta int32) wire.Code {
	switch {
	case epoch > x.epoch && seq == 0, epoch == x.epoch && seq == x.next():
		return wire.CodeOK
	case epoch == x.epoch && x.overlaps(seq, delta):
		return wire.CodeSequenceReused
	}
	return wire.CodeOutOfOrderSequence
}

// next returns the sequence due.
func (x *producer) next() int32 {
	if x.kept == 0 {
		return 0
	}
	s := x.batches[x.kept-1]
	return wire.NextSequence(wire.NextSequence(s.seq, s.delta), 1)
}

// overlaps reports whether sequences seq to seq+delta meet a remembered batch.
func (x *producer) overlaps(seq, delta int32) bool {
	for _, s := range x.batches[:x.kept] {
		if before(seq, s.seq) <= int64(s.delta) || before(s.seq, seq) <= int64(delta) {
			return true
		}
	}
	return false
}

// take notes b as the newest batch.
func (x *producer) take(b wire.Batch, at wire.Offset, time int64) {
	x.lastAppend = max(x.lastAppend, time)
	if b.Control() {
		if m, ok := b.Marker(); ok {
			x.takeMarker(m)
		}
		return
	}
	_, epoch, seq := b.Producer()
	if b.Transactional() && b.Count() > 0 && (!x.txn.open || epoch != x.epoch) {
		x.txn.open, x.txn.first = true, at
	}
	if epoch != x.epoch {
		x.epoch, x.kept = epoch, 0
	}
	sum := b.RecordsCRC()
	if b.Count() <= int(b.LastOffsetDelta()) {
		sum = anySum
	}
	if x.kept == keptBatches {
		copy(x.batches[:], x.batches[1:])
		x.kept--
	}
	x.batches[x.kept] = sent{seq, b.LastOffsetDelta(), at, sum}
	x.kept++
}

// pinned reports whether x must be remembered however long it is idle.
func (x *producer) pinned() bool { return x.txn.open || x.id == wire.ReleaseProducer }

// find returns what is known of id; what is older than the retention is not.
func (p *Producers) find(id wire.ProducerID, wall int64) *producer {
	x := p.byID[id]
	if x != nil && p.expired(x, wall) && !x.pinned() && !p.staged(x) {
		p.remove(x)
		return nil
	}
	return x
}

func (p *Producers) expired(x *producer, wall int64) bool {
	return wall > x.lastAppend && wall-x.lastAppend > p.retention
}

// staged reports whether this turn changed x, so that Drop may need it.
func (p *Producers) staged(x *producer) bool {
	return slices.ContainsFunc(p.undo, func(c change) bool { return c.p == x })
}

// room forgets expired producers, oldest first, until there is room for one more.
func (p *Producers) room(wall int64) bool {
	for x := p.oldest; x != nil && p.expired(x, wall) && !p.staged(x); x = x.newer {
		if !x.pinned() {
			p.remove(x)
		}
	}
	return len(p.byID) < p.max
}

func (p *Producers) insert(x *producer) {
	p.byID[x.id] = x
	p.link(x)
}

func (p *Producers) remove(x *producer) {
	delete(p.byID, x.id)
	p.unlink(x)
}

// link makes x the newest.
func (p *Producers) link(x *producer) {
	x.older, x.newer = p.newest, nil
	if p.newest != nil {
		p.newest.newer = x
	} else {
		p.oldest = x
	}
	p.newest = x
}

func (p *Producers) unlink(x *producer) {
	if x.older != nil {
		x.older.newer = x.newer
	} else {
		p.oldest = x.newer
	}
	if x.newer != nil {
		x.newer.older = x.older
	} else {
		p.newest = x.older
	}
}

// appended notes that bs are in the log, with that append time. A leader has
// staged them; on a follower nothing is staged and they are replayed.
func (p *Producers) appended(bs []wire.Batch, time int64) {
	for _, c := range p.undo {
		c.p.lastAppend = max(c.p.lastAppend, time)
		if c.batch.Transactional() {
			p.txns.note(c.batch, c.was.txn.number)
		}
	}
	if len(p.undo) == 0 {
		for _, b := range bs {
			p.replay(b)
		}
	}
}

// Commit keeps what was staged since the last Commit or Drop: it is in the log.
func (p *Producers) Commit() {
	for _, c := range p.undo {
		if p.newest != c.p {
			p.unlink(c.p)
			p.link(c.p)
		}
	}
	p.clear()
}

// Drop takes back what was staged since the last Commit or Drop.
func (p *Producers) Drop() {
	for _, c := range slices.Backward(p.undo) {
		if c.new {
			p.remove(c.p)
			continue
		}
		c.was.older, c.was.newer = c.p.older, c.p.newer
		*c.p = c.was
	}
	p.clear()
}

func (p *Producers) clear() {
	clear(p.undo)
	p.undo = p.undo[:0]
}

// replay notes a batch that stands in the log. What a leader let in is not
// judged again; the bound holds all the same. The header suffices, except of a
// control batch.
func (p *Producers) replay(b wire.Batch) {
	b = b.RestoreProducer()
	id, epoch, _ := b.Producer()
	if id == wire.NoProducer {
		if _, ok := b.Fork(); ok {
			p.forgetAll()
		}
		return
	}
	x := p.find(id, b.AppendTime())
	if x == nil {
		if !p.room(b.AppendTime()) && !b.Control() && id != wire.ReleaseProducer {
			p.evict()
		}
		x = &producer{id: id, epoch: epoch, lastAppend: b.AppendTime()}
		p.insert(x)
	}
	if b.Transactional() {
		p.txns.note(b, x.txn.number)
	}
	x.take(b, b.BaseOffset(), b.AppendTime())
	p.unlink(x)
	p.link(x)
}

// evict forgets the longest idle producer that is not pinned.
func (p *Producers) evict() {
	for x := p.oldest; x != nil; x = x.newer {
		if !x.pinned() {
			p.remove(x)
			return
		}
	}
}
