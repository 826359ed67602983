package queue

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Hold makes the keys of letters wait, if the order is strict. The letters have been
// written from an offset of the dead-letter topic on. Moved must follow.
func (q *Queue) Hold(letters []Letter, at wire.Offset) {
	if !q.rules.Strict || mem.Mutant("key does not wait behind its dead letter") {
		return
	}
	for i, l := range letters {
		if l.Key != 0 {
			q.Waits.add(l, at+wire.Offset(i))
		}
	}
	if q.order.complete() {
		q.parkBlocked(q.Waits.has)
	}
}

// EndWaits lets the keys of Waits.Settled go on, if they are still settled. If a key's letter is missing,
// as after a restore without the dead-letter topic, the key first gets the letter's record again.
func (q *Queue) EndWaits(keys []uint64, retries *Queue) {
	for _, key := range keys {
		if p := q.parked.byKey[key]; p != nil && p.settled(retries) && (!p.letter.missing || q.repeat(p)) {
			q.Waits.end(p)
			q.changes++
		}
	}
	q.sweep()
}

// repeat tracks the record of p's letter again. It returns false if the window cannot take the record yet.
func (q *Queue) repeat(p *parkedKey) bool {
	if p.Origin < 0 {
		return true
	}
	if !q.order.complete() || q.Len() >= q.rules.MaxRecords || q.window.at(p.Origin) != nil {
		return false
	}
	q.order.chain(q.window.insert(record{offset: p.Origin, key: p.Key, mayBeSeen: true}))
	return true
}

// relax drops the state that only strict order needs.
func (q *Queue) relax() {
	for _, p := range slices.Clone(q.parked.keys) {
		if p.Waiting {
			q.Waits.end(p)
			q.changes++
		}
	}
	for i := range q.window.records {
		if r := &q.window.records[i]; r.kind.Dead() {
			q.unchain(r)
			r.key = 0
		}
	}
	q.Waits.leaving, q.Growth = nil, Growth{}
}
