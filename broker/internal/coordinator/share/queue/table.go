package queue

import (
	"maps"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// smallTable is the number of parked keys that each save may repeat.
const smallTable = 64

// A parkedKey is a state.ParkedKey whose End is known.
type parkedKey struct {
	state.ParkedKey
	index    int         // in table.keys; -1 once it has left
	searched wire.Offset // it has no record from From up to this
	queued   bool        // it is in parking.ready
	asleep   bool        // it is in parking.sleeping
	lost     bool        // it is in parking.lost
	portion  int         // records that it still takes, within refillFrom
	letter   letterState // if it is waiting
}

func (p *parkedKey) position() wire.Offset { return max(p.From, p.searched) }

// A table holds the parked keys, and tracks how they differ from their last encoding.
type table struct {
	keys  []*parkedKey
	byKey map[uint64]*parkedKey

	encoded    state.Table
	changed    map[uint64]bool // since encoded; nil if that is of no use
	repeated   int             // changes written since then, over all saves
	start      wire.Offset     // the lowest From, if startKnown
	startKnown bool

	// A filter may have passed over records below this offset. A wider one would find them among
	// the records of a parked key, whose count would then be too low.
	uncountedBelow wire.Offset
}

func (t *table) has(key uint64) bool { return t.byKey[key] != nil }

// entry returns a key's entry for a change. A new one has no records.
func (t *table) entry(key uint64) *parkedKey {
	p := t.byKey[key]
	if p == nil {
		p = &parkedKey{ParkedKey: state.ParkedKey{Key: key}, index: len(t.keys)}
		t.keys, t.byKey[key] = append(t.keys, p), p
	}
	t.touch(p)
	return p
}

func (t *table) touch(p *parkedKey) {
	t.startKnown = false
	if len(t.changed) > len(t.keys) {
		t.changed = nil
	} else if t.changed != nil {
		t.changed[p.Key] = true
	}
}

// add adds a record to those of its key that are left to a later search.
func (t *table) add(key uint64, offset wire.Offset) *parkedKey {
	p := t.entry(key)
	exact := p.Records == 0 || p.Exact
	if p.Records == 0 || offset < p.From {
		p.From, p.searched = offset, 0
	}
	p.End, p.Exact = max(p.End, offset+1), exact && p.From >= t.uncountedBelow
	p.Records++
	return p
}

func (t *table) noteUncounted(offset wire.Offset) { t.uncountedBelow = max(t.uncountedBelow, offset+1) }

// advance records that p has no record below an offset. Unless it is waiting, it leaves with its last one.
func (t *table) advance(p *parkedKey, offset wire.Offset) {
	t.touch(p)
	if offset > p.From {
		p.From, p.Deliveries = offset, 0
	}
	if p.From < p.End {
		return
	}
	p.From, p.End, p.Records, p.Exact, p.searched = 0, 0, 0, false, 0
	if !p.Waiting {
		last := t.keys[len(t.keys)-1]
		t.keys[p.index], last.index = last, p.index
		t.keys[len(t.keys)-1] = nil
		t.keys, p.index = t.keys[:len(t.keys)-1], -1
		delete(t.byKey, p.Key)
	}
}

func (t *table) list() (keys []state.ParkedKey) {
	keys = slices.Grow(keys, len(t.keys))
	for _, p := range t.keys {
		keys = append(keys, p.ParkedKey)
	}
	return keys
}

func (t *table) lowest() wire.Offset {
	if !t.startKnown {
		t.start, t.startKnown = math.MaxInt64, true
		for _, p := range t.keys {
			if !p.Empty() {
				t.start = min(t.start, p.From)
			}
		}
	}
	return t.start
}

// forgetEncoding follows a save that has listed all keys without a table.
func (t *table) forgetEncoding() { t.encoded, t.changed = state.Table{}, nil }

// encode completes s, which has no parked keys. It rewrites the table once the changes have cost as much.
func (t *table) encode(s state.State) (start wire.Offset, head, text string) {
	t.repeated += len(t.changed)
	if t.changed == nil || t.repeated > len(t.keys) {
		t.encoded, t.changed, t.repeated = state.NewTable(t.list()), map[uint64]bool{}, 0
	}
	var removed []uint64
	for _, key := range slices.Sorted(maps.Keys(t.changed)) {
		if p := t.byKey[key]; p != nil {
			s.Parked = append(s.Parked, p.ParkedKey)
		} else {
			removed = append(removed, key)
		}
	}
	start = min(s.Start(), t.lowest())
	return start, s.EncodeHead(start, t.encoded, removed), t.encoded.Text
}
