package delay

import (
	"bytes"
	"container/heap"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

const (
	// mergeWidth pages of one tier are merged into pages of the next. Merging ends
	// at finalTier, or with a sorted run of finalRunBytes.
	mergeWidth    = 64
	finalTier     = 3
	finalRunBytes = 1 << 20

	cacheBytes      = 32 << 20 // per broker
	shardCacheBytes = 1 << 20  // a shard may keep this much even if others fill the cache
	cacheOverhead   = 128      // per page
	readAheadMillis = 100
	soonMillis      = 5000 // pages that are due this soon stay cached and are not merged
)

// A tierKey names pages that can be merged with each other.
type tierKey struct {
	writer writer
	tier   uint8
}

// log adds a record to the next atomic append.
func (m *machine) log(r shard.Record) { m.unwritten = append(m.unwritten, r) }

// write appends what was logged, all or nothing.
func (m *machine) write() {
	m.shard.Append(m.unwritten...)
	m.unwritten = nil
}

func (m *machine) nextOffset() wire.Offset { return m.shard.Append() + wire.Offset(len(m.unwritten)) }

// store sorts entries into new pages and writes those with whatever was logged.
func (m *machine) store(t *target, w writer, es []entry, tier uint8, txn transaction) {
	m.writePages(m.logPages(t, w, es, tier, txn))
}

// logPages sorts entries into new pages, which the caller passes to writePages.
func (m *machine) logPages(t *target, w writer, es []entry, tier uint8, txn transaction) []*page {
	slices.SortFunc(es, func(a, b entry) int { return a.compare(b.rank) })
	soon := m.c.Now().Wall + soonMillis
	var pages []*page
	for len(es) > 0 {
		p := newPage(es)
		p.offset, p.target, p.writer, p.tier = m.nextOffset(), t, w, tier
		// Merging gains nothing for a full page that is read once, or one that is soon gone.
		if len(p.entries) >= pageBytes/2 && p.last.due-p.head.due <= readAheadMillis || p.last.due < soon {
			p.tier = finalTier
		}
		m.log(p.record(txn))
		m.pages[p.offset] = p
		m.sizes.add(t.id.Topic, p.size)
		m.place(p, txn)
		pages, es = append(pages, p), es[p.count:]
	}
	return pages
}

func (m *machine) writePages(pages []*page) {
	soon := m.c.Now().Wall + soonMillis
	m.write()
	m.shard.Commit(func(err error) {
		for _, p := range pages {
			if err == nil && m.pages[p.offset] == p && (p.tier < finalTier || p.head.due < soon) {
				m.cache(p, p.entries)
			} else {
				p.entries = nil
			}
		}
	})
}

// place makes a page pending, or holds it until its transaction ends.
func (m *machine) place(p *page, txn transaction) {
	t := p.target
	if txn.producer == copyProducer {
		if t.copies == nil {
			t.copies = map[int64]*page{}
		}
		t.copies[txn.number] = p
		return
	}
	if txn.producer != 0 {
		m.staged[txn.producer] = append(m.staged[txn.producer], stagedPage{p, txn.number})
		t.staged += int64(p.count)
		return
	}
	t.markDenied(p)
	heap.Push(&t.pages, p)
	m.count(t, int64(p.count))
	if p.tier < finalTier {
		key := tierKey{p.writer, p.tier}
		t.setTier(key, append(t.tiers[key], p))
	}
}

func (t *target) setTier(key tierKey, pages []*page) {
	t.tiers[key] = pages
	if len(pages) == 0 {
		delete(t.tiers, key)
	} else if len(pages) >= mergeWidth && !slices.Contains(t.full, key) {
		t.full = append(t.full, key)
	}
}

func (m *machine) count(t *target, n int64) {
	t.pending += n
	m.c.pending.Add(n)
}

// remove deletes a pending page.
func (m *machine) remove(p *page) {
	t := p.target
	heap.Remove(&t.pages, p.index)
	m.count(t, -int64(p.count))
	if p.denied {
		t.denials[p.writer].records -= int64(p.count)
	}
	if p.tier < finalTier {
		key := tierKey{p.writer, p.tier}
		t.setTier(key, slices.DeleteFunc(t.tiers[key], func(q *page) bool { return q == p }))
	}
	m.erase(p)
}

// erase deletes a page, or marks it as spent while an intent needs it.
func (m *machine) erase(p *page) {
	if m.evict(p); p.pinned {
		p.count = 0
		m.log(p.cursorRecord())
		return
	}
	m.log(shard.Record{Key: p.key(pageKind)})
	if p.moved {
		m.log(shard.Record{Key: p.key(cursorKind)})
	}
	m.sizes.add(p.target.id.Topic, -p.size)
	p.size = 0
	delete(m.pages, p.offset)
}

// merge merges full tiers of a target, a few in each call.
func (m *machine) merge(t *target) {
	if len(t.full) == 0 || m.frozen(t.id) == errMirrored { // see Count.Boundary
		return
	}
	for n := 0; n < finalTier && len(t.full) > 0; n++ {
		key := t.full[0]
		t.full = t.full[1:]
		if len(t.tiers[key]) < mergeWidth {
			continue
		}
		var es []entry
		size, next := 0, key.tier+1
		pages := t.tiers[key][:mergeWidth]
		t.setTier(key, slices.Clone(t.tiers[key][mergeWidth:]))
		for _, p := range pages {
			// An unreadable page stays as it is, and is reported when it falls due.
			if p.tier = finalTier; m.load(p) == nil {
				es, size = p.pending(es), size+len(p.entries)
				m.remove(p)
			}
		}
		if size >= finalRunBytes {
			next = finalTier
		}
		m.store(t, key.writer, es, next, transaction{})
	}
}

// load makes p.entries valid until the next load. It may wait for the disk.
func (m *machine) load(p *page) error {
	if p.entries != nil {
		return nil
	}
	var entries []byte
	_, err := m.shard.Read(p.offset, 1, func(offset wire.Offset, r shard.Record) bool {
		switch q := m.pages[offset]; {
		case q == p:
			entries = bytes.Clone(r.Value[pageHeaderBytes:])
		case q != nil && q.entries == nil && q.head.due <= p.head.due+readAheadMillis:
			m.cache(q, bytes.Clone(r.Value[pageHeaderBytes:])) // the whole batch was read anyway
		}
		return true
	})
	if err == nil && entries == nil {
		err = wire.Errorf(wire.CodeCorrupt, "it is missing from the log")
	}
	if err != nil {
		return fmt.Errorf("read the page at offset %d of delay shard %d: %w", p.offset, m.shard.Partition(), err)
	}
	m.cache(p, entries)
	return nil
}

// cache keeps a committed page's entries, in place of the longest cached ones.
func (m *machine) cache(p *page, entries []byte) {
	for m.c.cached.Load() > cacheBytes && m.cachedBytes > shardCacheBytes {
		m.evict(m.cachedPages.Front().Value.(*page))
	}
	p.entries, p.cached = entries, m.cachedPages.PushBack(p)
	m.charge(int64(len(entries) + cacheOverhead))
}

func (m *machine) evict(p *page) {
	if p.cached != nil {
		m.cachedPages.Remove(p.cached)
		m.charge(-int64(len(p.entries) + cacheOverhead))
		p.entries, p.cached = nil, nil
	}
}

func (m *machine) charge(n int64) {
	m.cachedBytes += n
	m.c.cached.Add(n)
}
