package delay

import (
	"cmp"
	"container/list"
	"encoding/binary"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

// pageBytes bounds the entries of a page, unless it has only one.
const pageBytes = 32 << 10

// A rank is a record's place in the order of release.
type rank struct{ due, serial int64 }

func (a rank) compare(b rank) int {
	return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.serial, b.serial))
}

// An entry is one delayed record. In a page it is:
//
//	| due i64 | serial i64 | length | body: event time i64 | key | value | count | header keys and values |
type entry struct {
	rank
	body []byte
}

const (
	rankBytes     = 8 + 8
	entryOverhead = rankBytes + 4
)

func (e entry) append(b []byte) []byte {
	return wire.AppendBytes(wire.Append64(wire.Append64(b, e.due), e.serial), e.body)
}

func readEntry(r *wire.Reader) entry { return entry{rank{r.I64(), r.I64()}, r.Bytes()} }

// bodyAt returns the body of the entry at a position of a stored page, and the next position.
func bodyAt(entries []byte, position int32) (body []byte, next int32) {
	length, n := binary.Uvarint(entries[position+rankBytes:])
	from := position + rankBytes + int32(n)
	return entries[from:][:length], from + int32(length)
}

// hasKey is much cheaper than entry.key.
func hasKey(body, key []byte) bool {
	length, n := binary.Varint(body[8:])
	return length == int64(len(key)) && string(body[8+n:][:length]) == string(key)
}

func appendBody(b []byte, r *wire.Record) []byte {
	b = appendNullable(appendNullable(wire.Append64(b, r.Time), r.Key), r.Value)
	b = wire.AppendCount(b, len(r.Headers))
	for _, h := range r.Headers {
		b = appendNullable(appendNullable(b, h.Key), h.Value)
	}
	return b
}

func appendNullable(b, field []byte) []byte {
	if field == nil {
		return wire.AppendVarint(b, -1)
	}
	return append(wire.AppendVarint(b, int64(len(field))), field...)
}

// key returns nil for a record without one.
func (e entry) key() []byte { return wire.NewReader(e.body[8:]).NullBytes() }

func (e entry) eventTime() int64 { return wire.NewReader(e.body).I64() }

// decode fills rec, whose fields then alias the entry.
func (e entry) decode(rec *wire.Record) {
	r := wire.NewReader(e.body)
	rec.Time, rec.Key, rec.Value, rec.Headers = r.I64(), r.NullBytes(), r.NullBytes(), rec.Headers[:0]
	for range r.Count(2) {
		rec.Headers = append(rec.Headers, wire.Header{Key: r.NullBytes(), Value: r.NullBytes()})
	}
}

// A page describes one stored page. The stored entries never change; releases
// move the cursor, cancellations leave holes, and anything else replaces the page.
type page struct {
	offset wire.Offset // in the shard's log, and its key there
	cursor
	last                 rank
	minSerial, maxSerial int64

	holes    Holes
	holedAt  int64           // when it got its first hole, in ms
	producer wire.ProducerID // whose transaction it waits for, or copyProducer; else 0
	location shard.Location

	stored     int32  // the length of its record
	size       int32  // its part of Coordinator.Sizes
	slot, keys int32  // in the keyIndex
	window     window // since it became pending
	inWindow   int32  // its index there
	usedIn     uint32 // the tick in which it was last loaded
	mergeable  bool   // it is in one of its target's tiers
	moved      bool   // the log holds a cursor record for it
	pinned     bool   // its target's intent has records from it
	denied     bool   // its target has a denial of its writer
	index      int    // in its target's heap
	target     *target
	writer     writer

	entries []byte        // nil unless cached or not committed yet
	cached  *list.Element // nil while entries must not be evicted
}

// A cursor is the part of a page that is still pending.
type cursor struct {
	head     rank
	position int32 // of head, in bytes
	count    int32 // without holes
}

// newPage encodes as many of the sorted entries as fit one page.
func newPage(es []entry) *page {
	n, size := 1, len(es[0].body)+entryOverhead
	for ; n < len(es) && size+len(es[n].body)+entryOverhead <= pageBytes; n++ {
		size += len(es[n].body) + entryOverhead
	}
	p := &page{cursor: cursor{head: es[0].rank, count: int32(n)}, last: es[n-1].rank, minSerial: es[0].serial, entries: make([]byte, 0, size)}
	for _, e := range es[:n] {
		p.entries = e.append(p.entries)
		p.minSerial, p.maxSerial = min(p.minSerial, e.serial), max(p.maxSerial, e.serial)
	}
	return p
}

// mayHold reports whether the record could be pending in p.
func (p *page) mayHold(r rank) bool {
	return p.head.compare(r) <= 0 && r.compare(p.last) <= 0 && p.minSerial <= r.serial && r.serial <= p.maxSerial
}

// pending appends the pending entries of a loaded page.
func (p *page) pending(es []entry) []entry {
	for _, e := range p.holes.scan(p.entries, p.position, p.count) {
		es = append(es, e)
	}
	return es
}

// isPending reports whether p is in its target's heap.
func (p *page) isPending() bool { return p.index < len(p.target.pages) && p.target.pages[p.index] == p }

// peek returns the first pending entry of a loaded page, and the cursor after it.
func (p *page) peek() (entry, cursor) {
	r := wire.NewReader(p.entries[p.position:])
	e := readEntry(r)
	for p.count > 1 && r.Err() == nil && p.holes.has(int32(len(p.entries)-r.Left())) {
		readEntry(r)
	}
	next := cursor{position: int32(len(p.entries) - r.Left()), count: p.count - 1}
	if next.count > 0 {
		next.head = rank{r.I64(), r.I64()}
	}
	return e, next
}

// A pageHeap implements heap.Interface, earliest head first and denied pages last.
type pageHeap []*page

func (h pageHeap) Len() int { return len(h) }

func (h pageHeap) Less(i, j int) bool {
	if h[i].denied != h[j].denied {
		return h[j].denied
	}
	return h[i].head.compare(h[j].head) < 0
}

func (h pageHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *pageHeap) Push(p any) {
	p.(*page).index = len(*h)
	*h = append(*h, p.(*page))
}

func (h *pageHeap) Pop() any {
	n := len(*h) - 1
	p := (*h)[n]
	(*h)[n], *h = nil, (*h)[:n]
	return p
}
