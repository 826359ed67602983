package delay

import (
	"container/heap"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

// Pages that are due within soonMillis are cached when they are written, and not merged.
const soonMillis = 5000

// log adds a record to the next atomic append.
func (m *machine) log(r shard.Record) { m.unwritten = append(m.unwritten, r) }

// write appends what was logged, all or nothing.
func (m *machine) write() {
	m.shard.Append(m.unwritten...)
	m.unwritten = nil
}

func (m *machine) nextOffset() wire.Offset { return m.shard.Append() + wire.Offset(len(m.unwritten)) }

// store sorts entries into new pages and writes those with whatever was logged.
func (m *machine) store(t *target, w writer, es []entry, txn transaction) {
	m.writePages(m.logPages(t, w, es, txn))
}

// logPages sorts entries into new pages, which the caller passes to writePages.
func (m *machine) logPages(t *target, w writer, es []entry, txn transaction) []*page {
	slices.SortFunc(es, func(a, b entry) int { return a.compare(b.rank) })
	var pages []*page
	for len(es) > 0 {
		p := newPage(es)
		p.offset, p.target, p.writer = m.nextOffset(), t, w
		for _, e := range es[:p.count] {
			m.index.add(p, e)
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
	m.write()
	if len(pages) == 0 {
		return
	}
	soon := m.c.Now().Wall + soonMillis
	m.shard.Commit(func(err error) {
		for _, p := range pages {
			if err == nil && m.pages[p.offset] == p && (p.sizeClass() == 0 || p.head.due < soon) {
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
	p.producer = txn.producer
	m.watch.add(t)
	if txn.producer == copyProducer {
		if t.copies == nil {
			t.copies = map[int64]*page{}
		}
		t.copies[txn.number] = p
		return
	}
	if txn.producer != 0 {
		m.staged[txn.producer] = append(m.staged[txn.producer], stagedPage{page: p, number: txn.number})
		t.staged += int64(p.count)
		return
	}
	t.markDenied(p)
	heap.Push(&t.pages, p)
	m.count(t, int64(p.count))
	t.windows.add(p)
	if p.last.due >= m.c.Now().Wall+soonMillis {
		t.addToTier(p)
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
	t.windows.remove(p)
	t.removeFromTier(p)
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
	m.index.remove(p)
	delete(m.pages, p.offset)
}
