package queue

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// With strict order a key waits from the moment that its dead letter is written. The letter counts
// as the first link of the key's chain. The queue's owner says where the key's letters are (NoteLetter)
// and how many have left their topic (Reconcile), and ends the wait once none is being retried (EndWaits).

// A letterState is what this leader has learned of a waiting key's letters.
type letterState struct {
	end wire.Offset // after the last one found in the dead-letter topic; 0: none was found

	gone       bool        // that topic has none any more
	missing    bool        // although it was neither redriven nor discarded
	retriesEnd wire.Offset // if it was redriven, it lies below this in the retry topic
}

// Waiting returns the number of keys that wait behind dead letters.
func (q *Queue) Waiting() int { return q.waiting }

func (q *Queue) waits(key uint64) bool {
	if q.waiting == 0 {
		return false
	}
	p := q.parkedByKey[key]
	return p != nil && p.Waiting
}

// Hold makes the keys of letters wait, if the order is strict. The letters have been
// written from an offset of the dead-letter topic on. Moved must follow.
func (q *Queue) Hold(letters []Letter, at wire.Offset) {
	if !q.rules.Strict || mem.Mutant("key does not wait behind its dead letter") {
		return
	}
	for i, l := range letters {
		if l.Key == 0 {
			continue
		}
		p := q.entry(l.Key)
		if !p.Waiting {
			p.Waiting, p.Origin = true, l.Offset
			q.chains[p.Key]++
			q.waiting++
		}
		p.LetterAt, p.Noticed = at+wire.Offset(i), p.Noticed || l.Range
		p.letter = letterState{end: p.LetterAt + 1}
	}
	if q.keyedTo == allKeyed {
		q.parkBlocked(q.waits)
	}
}

// WaitsBehind reports whether a key waits behind the letter of its record at an offset.
func (q *Queue) WaitsBehind(key uint64, origin wire.Offset) bool {
	return q.waits(key) && q.parkedByKey[key].Origin == origin
}

// NoteLetter records that the dead-letter topic has a letter of a key at an offset.
func (q *Queue) NoteLetter(key uint64, at wire.Offset) {
	if p := q.parkedByKey[key]; p != nil && p.Waiting && at >= p.letter.end {
		p.letter = letterState{end: at + 1}
	}
}

// ForgetLetters undoes NoteLetter and Reconcile.
func (q *Queue) ForgetLetters() {
	for _, p := range q.parked {
		p.letter = letterState{}
	}
}

// Reconcile finds the waiting keys that have no letter left. Those below progress have been redriven,
// discarded or written again. NoteLetter must have seen the rest, up to an end that was taken after
// progress, as was the end of the retry topic. That is negative if the topic is missing.
func (q *Queue) Reconcile(progress, retriesEnd wire.Offset) {
	q.leaving = q.leaving[:0]
	for _, p := range q.parked {
		l := &p.letter
		if !p.Waiting || l.end > progress {
			continue
		}
		if !l.gone {
			l.gone, l.retriesEnd = true, retriesEnd
			l.missing = l.end == 0 && p.LetterAt >= progress || retriesEnd < 0
		}
		q.leaving = append(q.leaving, p)
	}
}

// Settled returns the keys of Reconcile for which the queue of redriven records has no work. That may be nil.
func (q *Queue) Settled(retries *Queue) (keys []uint64) {
	q.leaving = slices.DeleteFunc(q.leaving, func(p *parkedKey) bool { return !p.letter.gone })
	for _, p := range q.leaving {
		if p.settled(retries) {
			keys = append(keys, p.Key)
		}
	}
	return keys
}

func (p *parkedKey) settled(retries *Queue) bool {
	if retries == nil || mem.Mutant("key goes on before its redriven letter") {
		return p.letter.gone
	}
	return p.letter.gone && retries.next >= p.letter.retriesEnd && !retries.MayHaveKey(p.Key)
}

// EndWaits lets the keys go on that are still settled. If a letter is missing, as after a
// restore without its topic, the key first gets that record again.
func (q *Queue) EndWaits(keys []uint64, retries *Queue) {
	for _, key := range keys {
		if p := q.parkedByKey[key]; p != nil && p.settled(retries) && (!p.letter.missing || q.repeat(p)) {
			q.endWait(p)
		}
	}
	q.sweep()
}

// repeat tracks the record of p's letter again, or returns false if that must wait.
func (q *Queue) repeat(p *parkedKey) bool {
	if p.Origin < 0 {
		return true
	}
	i := q.search(p.Origin)
	if q.keyedTo != allKeyed || len(q.records) >= q.rules.MaxRecords || i < len(q.records) && q.records[i].offset == p.Origin {
		return false
	}
	q.records = slices.Insert(q.records, i, record{offset: p.Origin, key: p.Key})
	q.chain(&q.records[i])
	return true
}

func (q *Queue) endWait(p *parkedKey) {
	p.Waiting, p.Noticed, p.Origin, p.LetterAt, p.letter = false, false, 0, 0, letterState{}
	q.waiting--
	q.changes++
	q.advance(p, p.From)
	q.unlink(p.Key, true)
}

// relax undoes what only strict order needs.
func (q *Queue) relax() {
	for _, p := range slices.Clone(q.parked) {
		if p.Waiting {
			q.endWait(p)
		}
	}
	for _, p := range q.lost {
		q.passDeleted(p)
	}
	for i := range q.records {
		if r := &q.records[i]; r.kind.Dead() {
			q.unchain(r)
			r.key = 0
		}
	}
	q.lost, q.leaving, q.growth = nil, nil, growth{}
}
