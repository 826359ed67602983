package tier

import (
	"bytes"
	"maps"
	"sync"
	"time"

	"github.com/teralog/teralog/wire"
)

// Clients take a little from each partition in turn. If the cache cannot hold a block for each, every block
// would be downloaded several times. So the sequential readers are counted, and each downloads
// parts of blocks that fit its share of the cache.

const (
	// A generation of bookmarks ends at that age or size.
	bookmarkLifetime = 30 * time.Second
	maxBookmarks     = 1 << 13
	// A reader keeps its share for a few times its longest pause so far, within these bounds.
	minShareTime, maxShareTime = 2 * time.Second, bookmarkLifetime
	minPartBytes               = 64 << 10
	minBatchSpace              = 1 << 10
	// kindPart marks a cache entry with the first batches of its ref. It is never stored.
	kindPart kind = 127
)

type place struct {
	id wire.PartitionID
	at wire.Offset
}

// A bookmark is where a read has ended. The refs are zero at the end of a block.
type bookmark struct {
	reader place // where the first of its consecutive reads began
	entry  ref   // has the next batch, if it is still cached
	rest   ref   // of the block, from that batch on
	batch  int64 // bytes of the largest batch in the entry that was read
	activity
}

// bookmarks remembers the recent reads. The zero value is ready, and it is safe for concurrent use.
type bookmarks struct {
	mu      sync.Mutex
	marks   [2]map[place]bookmark // the newer generation first
	began   time.Duration
	readers map[place]activity // the sequential ones; at most maxBookmarks
	sweptAt time.Duration
}

// An activity tells a reader that has left from a slow one.
type activity struct{ readAt, longestPause time.Duration }

func (a activity) ended(now time.Duration) bool {
	return now-a.readAt > min(max(4*a.longestPause, minShareTime), maxShareTime)
}

// find returns the bookmark at a place or a new one, and the number of sequential readers. A seek
// into a block does not count as one yet.
func (b *bookmarks) find(at place, startsBlock bool, now time.Duration) (m bookmark, found bool, readers int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.readers == nil {
		b.readers = map[place]activity{}
	}
	if b.marks[0] == nil || now-b.began > bookmarkLifetime || len(b.marks[0]) >= maxBookmarks {
		b.marks, b.began = [...]map[place]bookmark{{}, b.marks[0]}, now
	}
	if now-b.sweptAt >= minShareTime/4 {
		b.sweptAt = now
		maps.DeleteFunc(b.readers, func(_ place, a activity) bool { return a.ended(now) })
	}
	for _, marks := range b.marks {
		if m, found = marks[at]; found {
			break
		}
	}
	if !found {
		m.reader = at
	}
	if found {
		m.longestPause = max(m.longestPause, now-m.readAt)
	}
	m.readAt = now
	if _, known := b.readers[m.reader]; known || (found || startsBlock) && len(b.readers) < maxBookmarks {
		b.readers[m.reader] = m.activity
	}
	return m, found, max(len(b.readers), 1)
}

// leave gives up the share of a reader that has reached the end of tiered storage.
func (b *bookmarks) leave(reader place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.readers, reader)
}

func (b *bookmarks) put(at place, m bookmark) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.marks[0][at] = m
}

// A visit is one read in a block.
type visit struct {
	*Tier
	id           wire.PartitionID
	whole, entry ref // the block, and what of it is read

	reader    place
	activity  activity
	continues bool
	share     int64 // of the cache
	batch     int64 // see bookmark; 0: unknown
}

func asPart(r ref) ref {
	r.kind = kindPart
	return r
}

func (v *visit) crowded() bool { return v.share < 2*v.whole.size }

// plan chooses the entry for a read without a filter.
func (v *visit) plan(from wire.Offset) {
	m, found, readers := v.bookmarks.find(place{v.id, from}, from == v.whole.base, v.Now().Mono)
	v.reader, v.continues, v.share = m.reader, found, v.blocks.capacity/int64(readers)
	v.batch, v.activity = m.batch, m.activity
	if from == v.whole.base {
		m.rest = asPart(v.whole)
	}
	switch {
	case m.rest.key != v.whole.key || v.blocks.has(v.id, v.whole):
	case m.entry.key == v.whole.key && v.blocks.has(v.id, m.entry):
		v.entry = m.entry
	case v.crowded() || from > v.whole.base || v.blocks.has(v.id, m.rest):
		v.entry = m.rest
	}
}

// load is Tier.block for the entry.
func (v *visit) load(from wire.Offset) (*block, error) {
	if v.entry.kind == kindPart {
		k, err := v.part(v.entry, nil)
		if k == nil {
			return nil, v.countDamage(err)
		}
		if from < k.end() {
			return k, nil
		}
		k.release() // the first batch is too large, or another reader has loaded less of it
		v.entry = v.whole
	}
	return v.block(v.id, v.entry, false)
}

// part gets the first batches of r, in a buffer that fits the reader's share or else the largest batch
// that it has met. To allow for any size would evict what others are reading. head is as for getPart.
func (v *visit) part(r ref, head []byte) (*block, error) {
	t, id, charged := v.Tier, v.id, r
	share := v.share * 2 / 3 // the first readers have taken whole blocks
	if !v.continues {        // readers start together, and the later ones are not counted yet
		share /= 2
	}
	limit := max(bufferSize(share+1)/2, min(minPartBytes, v.whole.size/4), v.batch, minBatchSpace)
	charged.size = bufferSize(min(r.size, limit))
	return t.blocks.get(id, charged, false, func() (*block, error) { return t.getPart(id, r, head, charged.size) })
}

// advance follows a read of k. It leaves a bookmark, and starts the next downloads of a sequential reader.
func (v *visit) advance(root ref, k *block, from, next, bound wire.Offset) {
	v.batch = k.maxBatchBytes
	m := bookmark{reader: v.reader, batch: v.batch, activity: v.activity}
	if next < v.whole.end {
		read := k.position(next)
		m.rest = asPart(v.entry)
		m.rest.base, m.rest.pos, m.rest.size = next, v.entry.pos+read, v.entry.size-read
	}
	if next < k.end() {
		m.entry = v.entry
	}
	v.bookmarks.put(place{v.id, next}, m)
	switch {
	case next >= root.end:
		v.bookmarks.leave(v.reader)
	case next == k.end() && next < v.whole.end: // the next part takes this one's place in the cache
		ahead, _ := v.part(m.rest, bytes.Clone(k.remainder()))
		ahead.release()
	case !v.continues:
	case !v.crowded() && from == v.whole.base:
		v.prefetch(v.id, root, v.whole.end, bound, v.share/bufferSize(v.whole.size)-1)
	}
}
