package queue

import (
	"time"

	"github.com/teralog/teralog/mem"
)

// A parked key gets at most 1/refillShare of the window at a time.
const refillShare = 32

// refill admits the next records of the ready keys, as far as the cache has them.
func (q *Queue) refill(now time.Duration) {
	tracked := q.Len()
	for q.Len() < q.rules.MaxRecords {
		p := q.parked.first()
		if p == nil {
			break
		}
		span := q.Cache.span(p.position())
		if len(span) == 0 {
			q.Cache.want(ToRefill, p.position())
			break
		}
		q.refillFrom(span, now)
		q.parked.rotate()
	}
	if q.Len() > tracked {
		q.window.sort()
	}
}

// refillFrom serves, in one pass over consecutive batches, the ready keys that wait within them.
// It takes as many as the window has space for, so that the first in line gets its turn.
func (q *Queue) refillFrom(span []cached, now time.Duration) {
	space, end := q.rules.MaxRecords-q.Len(), span[len(span)-1].Next
	served, from := q.parked.takeReady(span[0].First, end, space), end
	fair := q.rules.MaxRecords / max(2*q.parked.advancing(), refillShare)
	for _, p := range served {
		from = min(from, p.position())
		p.portion = max(min(fair, space/len(served)), 1)
	}
	left := len(served)
	for _, b := range span {
		for i, _ := b.search(from); i < len(b.Records) && left > 0; i++ {
			ref := &b.Records[i]
			p := q.parked.byKey[ref.Key]
			if p == nil || p.portion == 0 || ref.Offset < p.From {
				continue
			}
			delivered := p.Deliveries > 0 && ref.Offset == p.From
			if b.excludes(i) && !delivered && !mem.Mutant("filter ignored for a parked key") {
				q.parked.noteUncounted(ref.Offset)
				continue
			}
			if !q.readmit(p, ref, now) {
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
			q.parked.advance(p, p.End)
			q.changes++
		}
		q.parked.consider(p)
	}
}

// readmit takes the next record of p's key, and reports whether p wants another.
func (q *Queue) readmit(p *parkedKey, ref *Ref, now time.Duration) bool {
	q.changes++
	q.parked.advance(p, ref.Offset)
	if p.index < 0 || q.Growth.holds(p.Key, ref.Offset) {
		return false
	}
	if p.Records != 2 || !mem.Mutant("parked record skipped") {
		r := q.admit(ref, now)
		if p.Deliveries > 0 { // it is likely to fail again
			r.deliveries, r.until, p.portion = p.Deliveries, q.parked.dueAt(p), 1
			q.retries.mayHavePersistent = true
		}
	}
	next := ref.Offset + 1
	if p.Records == 2 && p.Exact { // the last may be days ahead
		next = max(next, p.End-1)
	}
	p.Records, p.portion = max(p.Records-1, 1), p.portion-1
	q.parked.advance(p, next)
	return p.index >= 0 && p.portion > 0
}
