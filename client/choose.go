package client

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// choose appends to dst, which is empty, the cursors that the next request to a node
// names: none while more than RequestBytes of its records are unread. wait says when
// the first back-off ends, 0 if there is none. x.mu is held.
//
// All are named that are at their end, however many: a request may be parked, and
// what came to a partition left out would wait as long. Of those behind, which have it
// answered at once, as many are named as are likely to fill it; of a long backlog that
// is one, which the broker looks up once and sends by one call. It fills its answer in
// the request's order, so who got records longest ago stands first.
func (x *Consumer) choose(dst []asked, node wire.NodeID, now time.Duration) (_ []asked, wait time.Duration) {
	if x.backlogged(node) {
		x.cramped = true
		return dst, 0
	}
	for _, c := range x.active {
		if c.source() != node {
			continue
		}
		switch ok, w := c.wants(now); {
		case ok:
			dst = append(dst, asked{c, c.turn})
		case w > 0 && (wait == 0 || w < wait):
			wait = w
		}
	}
	slices.SortFunc(dst, func(a, b asked) int { return cmp.Compare(a.cursor.served, b.cursor.served) })
	room, named := float64(x.o.RequestBytes), dst[:0]
	for _, a := range dst {
		if c := a.cursor; c.behind() {
			if room <= 0 {
				continue
			}
			room -= min(float64(c.end-c.ask)*x.offsetBytes, float64(x.o.PartitionBytes))
		}
		named = append(named, a)
	}
	return named[:min(len(named), wire.MaxCount)], wait
}

// backlogged reports whether more than RequestBytes from a node wait for Poll.
func (x *Consumer) backlogged(node wire.NodeID) bool {
	unread := 0
	for _, c := range x.active {
		if c.source() == node {
			unread += c.bytes
		}
	}
	return unread > x.o.RequestBytes
}

// serve notes that c is about to get the records of r, if there are any. x.mu is held.
func (x *Consumer) serve(c *cursor, r *wire.FetchResult) {
	if len(r.Data) > 0 && r.Next > c.ask {
		x.served++
		c.served, x.offsetBytes = x.served, float64(len(r.Data))/float64(r.Next-c.ask)
	}
}

// answerBytes returns the size of the buffer that an answer over n partitions will be
// read into, and how many bytes of records to ask for. What the answer needs beside
// them is not asked for, else it would take the next larger buffer.
func (o *ConsumerOptions) answerBytes(n int) (memory, records int) {
	beside := 256 + 128*n
	memory = powerAbove(max(min(n*o.PartitionBytes, o.RequestBytes), 2*beside))
	return memory, min(memory-beside, o.RequestBytes)
}

// powerAbove returns the least power of two that is n or more, n at least 1: the sizes
// that pools have.
func powerAbove(n int) int { return 1 << bits.Len(uint(n-1)) }
