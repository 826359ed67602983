package queue

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// NextRead returns the read that is due, if any. atEnd says that the log has nothing new to scan.
func (q *Queue) NextRead(atEnd bool, now time.Duration) (_ Purpose, from wire.Offset, ok bool) {
	return q.Cache.nextRead(q.next, atEnd, now)
}

// FirstMissing returns where to read, if the cache would not do for a Take of so many records.
// Records that are to be delivered again come before new ones.
func (q *Queue) FirstMissing(records int) (from wire.Offset, missing bool) {
	if q.Cache.bytes > maxCacheBytes { // Add would evict what the Take needs
		return 0, false
	}
	for i := 0; i < q.Len() && records > 0; i++ {
		if r := &q.window.records[i]; r.kind == state.Available && !r.blocked && r.offset >= q.logStart {
			if q.Cache.find(r.offset) == nil {
				return r.offset, true
			}
			records--
		}
	}
	from, cached := q.Cache.ahead(q.next)
	return from, cached < records && !q.Full()
}

// NextPrefetch returns where the cached records ahead of the scan end. due says that they are fewer
// than records, that the cache has room, and that no read for another purpose would have to wait.
func (q *Queue) NextPrefetch(records int) (from wire.Offset, due bool) {
	from, cached := q.Cache.ahead(q.next)
	return from, cached < records && q.Cache.bytes <= maxCacheBytes && !q.Cache.wantsBesideScan()
}

// Postpone holds back the reads for a purpose, after such a read has brought nothing.
func (q *Queue) Postpone(p Purpose, until time.Duration) {
	q.Cache.wants[p].notBefore = until
	if p == ToRefill { // the records of other keys may be readable
		q.parked.skipFirst()
	}
}

// Add caches a result of Decode.
func (q *Queue) Add(batches []*Batch, now time.Duration) {
	if len(batches) > 0 {
		q.Cache.add(batches, q.needs, now)
	}
}

// needs reports whether b has a record that may soon be handed out or moved.
func (q *Queue) needs(b *Batch) bool {
	if b.Next > q.next || q.parked.advancing() > 0 && b.Next > q.parked.lowest() {
		return true
	}
	for i := q.window.search(b.First); i < q.Len() && q.window.records[i].offset < b.Next; i++ {
		if r := &q.window.records[i]; r.kind != state.Locked || r.claimed || !q.order.covers(r.offset) {
			return true
		}
	}
	return false
}

// Evict drops the batches that are old or not needed.
func (q *Queue) Evict(now time.Duration) {
	q.Cache.drop(func(b cached) bool { return now-b.readAt > MaxCacheAge || !q.needs(b.Batch) })
}

// locate finds a tracked record. Otherwise it returns whether the log no longer has that
// record, or asks for a read.
func (q *Queue) locate(r *record, p Purpose) (_ Pick, gone bool) {
	if r.offset < q.logStart {
		return Pick{}, true
	}
	b := q.Cache.find(r.offset)
	if b == nil {
		q.Cache.want(p, r.offset)
		return Pick{}, false
	}
	i, found := b.search(r.offset)
	if !found {
		return Pick{}, true
	}
	return Pick{Batch: b, Index: int32(i), Deliveries: r.deliveries}, false
}
