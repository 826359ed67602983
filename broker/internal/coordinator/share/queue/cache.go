package queue

import (
	"slices"
	"sort"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	maxCacheBytes = 4 << 20 // of one queue, apart from its last read
	// MaxCacheAge bounds for how long a record can be delivered after compaction has removed it.
	MaxCacheAge = 5 * time.Second
)

// A Purpose is why the queue needs a read. Purposes take turns, so none starves another.
type Purpose uint8

// The purposes.
const (
	ToScan    Purpose = iota // records that have not been admitted
	ToDeliver                // tracked records
	ToRefill                 // records of parked keys
	ToMove                   // dead records
	purposes
)

type cached struct {
	*Batch
	readAt time.Duration
}

// A Cache holds batches, and remembers which are missing.
type Cache struct {
	batches []cached // ascending, without overlaps
	bytes   int
	last    *Batch // that find has returned

	wants [purposes]struct {
		set       bool
		offset    wire.Offset
		notBefore time.Duration
	}
	turn Purpose
}

// find returns the batch that covers an offset, or nil.
func (c *Cache) find(offset wire.Offset) *Batch {
	if b := c.last; b != nil && b.First <= offset && offset < b.Next {
		return b
	}
	i := sort.Search(len(c.batches), func(i int) bool { return c.batches[i].Next > offset })
	if i == len(c.batches) || c.batches[i].First > offset {
		return nil
	}
	c.last = c.batches[i].Batch
	return c.last
}

// span returns the consecutive batches from the one that covers an offset. It is valid until the cache changes.
func (c *Cache) span(offset wire.Offset) []cached {
	i := sort.Search(len(c.batches), func(i int) bool { return c.batches[i].Next > offset })
	if i == len(c.batches) || c.batches[i].First > offset {
		return nil
	}
	j := i + 1
	for j < len(c.batches) && c.batches[j].First == c.batches[j-1].Next {
		j++
	}
	return c.batches[i:j]
}

// end returns the first offset from the given one on that is not cached.
func (c *Cache) end(offset wire.Offset) wire.Offset {
	if span := c.span(offset); len(span) > 0 {
		return span[len(span)-1].Next
	}
	return offset
}

// ahead returns end, and about how many records up to there the filter passes.
func (c *Cache) ahead(offset wire.Offset) (end wire.Offset, records int) {
	end = offset
	for _, b := range c.span(offset) {
		records += max(int(b.Next-end)-b.exclusions, 0)
		end = b.Next
	}
	return end, records
}

func (c *Cache) wantsBesideScan() bool {
	return c.wants[ToDeliver].set || c.wants[ToRefill].set || c.wants[ToMove].set
}

// want asks for a read, unless one from a lower offset is still needed for the same purpose.
func (c *Cache) want(p Purpose, offset wire.Offset) {
	if w := &c.wants[p]; !w.set || offset < w.offset || c.find(w.offset) != nil {
		w.set, w.offset = true, offset
	}
}

func (c *Cache) drop(unwanted func(cached) bool) {
	c.last = nil
	c.batches = slices.DeleteFunc(c.batches, func(b cached) bool {
		if !unwanted(b) {
			return false
		}
		c.bytes -= b.size()
		return true
	})
}

// nextRead returns the wanted read whose turn it is. A read for the scan begins at scanFrom, unless atEnd rules it out.
func (c *Cache) nextRead(scanFrom wire.Offset, atEnd bool, now time.Duration) (_ Purpose, from wire.Offset, ok bool) {
	c.wants[ToScan].offset = scanFrom
	for range purposes {
		c.turn = (c.turn + 1) % purposes
		w := &c.wants[c.turn]
		if !w.set || now < w.notBefore || c.turn == ToScan && atEnd {
			continue
		}
		w.set = false
		if c.find(w.offset) == nil {
			return c.turn, w.offset, true
		}
	}
	return 0, 0, false
}

// add inserts consecutive batches. It drops the batches that overlap them or are not needed, and then the oldest beyond the limit.
func (c *Cache) add(batches []*Batch, needed func(*Batch) bool, now time.Duration) {
	first, next := batches[0].First, batches[len(batches)-1].Next
	c.drop(func(b cached) bool { return b.First < next && first < b.Next || !needed(b.Batch) })
	for c.bytes > maxCacheBytes {
		oldest := slices.MinFunc(c.batches, func(a, b cached) int { return int(a.readAt - b.readAt) }).readAt
		c.drop(func(b cached) bool { return b.readAt == oldest })
	}
	added := make([]cached, len(batches))
	for i, b := range batches {
		added[i] = cached{b, now}
		c.bytes += b.size()
	}
	at := sort.Search(len(c.batches), func(i int) bool { return c.batches[i].First >= next })
	c.batches = slices.Insert(c.batches, at, added...)
}

// WantsRead reports whether Queue.NextRead may have a read now or later.
func (c *Cache) WantsRead() bool { return c.wants[ToScan].set || c.wantsBesideScan() }

// Clear drops all batches.
func (c *Cache) Clear() { c.drop(func(cached) bool { return true }) }

// Bytes returns the memory of the batches.
func (c *Cache) Bytes() int { return c.bytes }
