package producer

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Limits bound a State.
type Limits struct {
	Retention time.Duration // how long an idle producer is remembered
	Max       int           // producers remembered at once
}

// A State is the producer state of one log.
type State struct {
	retention int64 // ms
	max       int

	byID           map[wire.ProducerID]*producer
	peak           int          // the largest size of that map
	oldest, newest *producer    // ends of a list of the same producers, by last append
	undo           []undoRecord // one for each staged batch, in order
	txns           transactions
}

// New returns an empty State.
func New(limits Limits) *State {
	p := &State{
		byID: map[wire.ProducerID]*producer{},
		txns: transactions{view: noTxns, index: indexProgress{saved: new(atomic.Int64)}},
	}
	p.SetLimits(limits)
	return p
}

// SetLimits changes the limits for later calls.
func (p *State) SetLimits(limits Limits) {
	p.retention, p.max = limits.Retention.Milliseconds(), limits.Max
}

// Replace moves the content of other, which must not be used again, into p.
func (p *State) Replace(other *State) { *p = *other }

// Empty reports whether there is nothing to put in a snapshot.
func (p *State) Empty() bool { return len(p.byID) == 0 && len(p.txns.view.aborted) == 0 }

// Len returns how many producers are known.
func (p *State) Len() int { return len(p.byID) }

// Holds reports whether b is among its producer's last batches.
func (p *State) Holds(b wire.Batch) bool {
	id, epoch, seq := b.Producer()
	x := p.byID[id]
	if x == nil {
		return false
	}
	s, isDup := x.duplicate(epoch, seq, b.LastOffsetDelta(), b.RecordsCRC())
	return isDup && s.base >= 0
}

// Replay applies a batch that is already in the log. A leader has accepted it, so it
// is not checked; at the limit, another producer is evicted. The header suffices,
// except for a control batch.
func (p *State) Replay(b wire.Batch) {
	b = b.RestoreProducer()
	id, epoch, seq := b.Producer()
	if id == wire.NoProducer {
		if _, ok := b.Fork(); ok {
			p.forgetAll()
		}
		return
	}
	// The append time may follow a clock jump, so by itself it expires no producer. But a
	// batch out of sequence shows that the leader had forgotten this one.
	x := p.lookUp(id)
	if x != nil && (epoch != x.epoch || seq != x.next()) {
		x = p.find(id, mem.Now{Wall: b.AppendTime()})
	}
	if x == nil {
		if victim, _ := p.victim(b); victim != nil {
			p.remove(victim)
		}
		x = &producer{id: id, epoch: epoch, lastAppend: b.AppendTime()}
		p.insert(x)
	}
	if b.Transactional() {
		p.txns.apply(b, x.txn.number)
	}
	x.apply(b, b.BaseOffset(), b.AppendTime())
	p.touch(x)
}

// lookUp returns a producer, or nil. The one that wrote last is found without the cache misses of the map.
func (p *State) lookUp(id wire.ProducerID) *producer {
	if x := p.newest; x != nil && x.id == id {
		return x
	}
	return p.byID[id]
}

// touch makes x, which is in the list, the newest.
func (p *State) touch(x *producer) {
	if p.newest != x {
		p.unlink(x)
		p.link(x)
	}
}

// A Retained says what a replica that replays the compacted log must still
// find of a live producer: its last batches and its last marker.
type Retained struct {
	BatchesFrom wire.Offset
	Marker      int64 // its number
}

// Retained returns what compaction must keep of each producer that is live at now.
func (p *State) Retained(now mem.Now) map[wire.ProducerID]Retained {
	live := make(map[wire.ProducerID]Retained, len(p.byID))
	for id, x := range p.byID {
		if p.expired(x, now) && !x.pinned() {
			continue
		}
		r := Retained{math.MaxInt64, x.txn.number}
		if x.kept > 0 {
			r.BatchesFrom = x.batches[0].base
		}
		live[id] = r
	}
	return live
}

// find returns a producer, or nil. It removes one that has expired.
func (p *State) find(id wire.ProducerID, now mem.Now) *producer {
	x := p.lookUp(id)
	if x != nil && p.expired(x, now) && !x.pinned() && !p.staged(x) {
		p.remove(x)
		return nil
	}
	return x
}

func (p *State) expired(x *producer, now mem.Now) bool {
	return now.Wall > x.lastAppend && now.Age(x.lastAppend) > p.retention
}

// Expire forgets the producers that have been idle for longer than the retention.
func (p *State) Expire(now mem.Now) {
	for x := p.oldest; x != nil && p.expired(x, now) && !p.staged(x); x = x.newer {
		if !x.pinned() {
			p.remove(x)
		}
	}
}

// forgetAll follows a wire.Fork, before which every transaction has ended.
func (p *State) forgetAll() {
	clear(p.byID)
	p.oldest, p.newest = nil, nil
}

func (p *State) insert(x *producer) {
	p.byID[x.id] = x
	p.peak = max(p.peak, len(p.byID))
	p.link(x)
}

func (p *State) remove(x *producer) {
	delete(p.byID, x.id)
	p.unlink(x)
}

// link makes x the newest.
func (p *State) link(x *producer) { p.linkAfter(p.newest, x) }

// linkAfter puts x behind older, or first if that is nil.
func (p *State) linkAfter(older, x *producer) {
	x.older = older
	if older != nil {
		x.newer, older.newer = older.newer, x
	} else {
		x.newer, p.oldest = p.oldest, x
	}
	if x.newer != nil {
		x.newer.older = x
	} else {
		p.newest = x
	}
}

func (p *State) unlink(x *producer) {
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
