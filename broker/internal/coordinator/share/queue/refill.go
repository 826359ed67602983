package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
)

// A parked key gets at most this fraction of the window at a time.
const refillShare = 32

// isReady reports whether the next record of p could be handed out. It goes by From, as Others does:
// a key whose search has passed a fence would otherwise wait for itself.
func (q *Queue) isReady(p *parkedKey) bool {
	return p.index >= 0 && !p.asleep && !p.lost && q.chains[p.Key] == 0 && !q.growth.holds(p.Key, p.From)
}

// consider queues p, which may be nil, for a refill if it is ready.
func (q *Queue) consider(p *parkedKey) {
	if p != nil && !p.queued && q.isReady(p) {
		q.ready, p.queued = append(q.ready, p), true
	}
}

func (q *Queue) considerAll() {
	for _, p := range q.parked {
		q.consider(p)
	}
}

// refill admits the next records of the ready keys, as far as the cache has them.
func (q *Queue) refill(now time.Duration) {
	tracked := len(q.records)
	for len(q.ready) > 0 && len(q.records) < q.rules.MaxRecords {
		p := q.ready[0]
		if !q.isReady(p) {
			q.ready, p.queued = q.ready[1:], false
			continue
		}
		span := q.cache.span(p.position())
		if len(span) == 0 {
			q.cache.want(ToRefill, p.position())
			break
		}
		q.refillFrom(span, now)
		q.chooseRefill()
	}
	if len(q.records) > tracked {
		slices.SortFunc(q.records, func(a, b record) int { return cmp.Compare(a.offset, b.offset) })
	}
}

// chooseRefill lets the key that is furthest back go first every other time. Its search
// then joins those ahead of it, yet a long one holds up no other.
func (q *Queue) chooseRefill() {
	q.lowestFirst = !q.lowestFirst
	if q.lowestFirst && len(q.ready) > 1 {
		lowest := slices.MinFunc(q.ready, func(a, b *parkedKey) int { return cmp.Compare(a.position(), b.position()) })
		copy(q.ready[1:], q.ready[:slices.Index(q.ready, lowest)])
		q.ready[0] = lowest
	}
}

// refillFrom serves, in one pass over consecutive batches, the ready keys that wait within them.
// It takes as many as the window has space for, so that the first in line gets its turn.
func (q *Queue) refillFrom(span []cached, now time.Duration) {
	space, end := q.rules.MaxRecords-len(q.records), span[len(span)-1].Next
	from := end
	var served []*parkedKey
	q.ready = slices.DeleteFunc(q.ready, func(p *parkedKey) bool {
		at := p.position()
		if at < span[0].First || at >= end || len(served) == space || !q.isReady(p) {
			return false
		}
		served, from, p.queued = append(served, p), min(from, at), false
		return true
	})
	fair := q.rules.MaxRecords / max(2*q.advancing(), refillShare)
	for _, p := range served {
		p.portion = max(min(fair, space/len(served)), 1)
	}
	left := len(served)
	for _, b := range span {
		for i, _ := b.search(from); i < len(b.Records) && left > 0; i++ {
			ref := &b.Records[i]
			if p := q.parkedByKey[ref.Key]; p != nil && p.portion > 0 && ref.Offset >= p.From && !q.readmit(p, ref, now) {
				p.portion = 0
				left--
			}
		}
	}
	for _, p := range served {
		if p.portion > 0 {
			p.portion, p.searched = 0, end
		}
		if p.index >= 0 && p.searched >= p.End {
			q.advance(p, p.End)
			q.changes++
		}
		q.consider(p)
	}
}

// advancing returns the number of parked keys that wait for neither a letter nor a back-off.
func (q *Queue) advancing() int { return len(q.parked) - q.waiting - len(q.sleeping) }

// readmit takes the next record of p's key, and reports whether p wants another.
func (q *Queue) readmit(p *parkedKey, ref *Ref, now time.Duration) bool {
	q.changes++
	q.advance(p, ref.Offset)
	if p.index < 0 || q.growth.holds(p.Key, ref.Offset) {
		return false
	}
	if p.Records != 2 || !mem.Mutant("parked record skipped") {
		r := q.admit(ref, now)
		if p.Deliveries > 0 { // it is likely to fail again
			r.deliveries, r.until, p.portion = p.Deliveries, q.dueAt(p), 1
			q.persistent = true
		}
	}
	next := ref.Offset + 1
	if p.Records == 2 && p.Exact { // the last may be days ahead
		next = max(next, p.End-1)
	}
	p.Records, p.portion = max(p.Records-1, 1), p.portion-1
	q.advance(p, next)
	return p.index >= 0 && p.portion > 0
}
