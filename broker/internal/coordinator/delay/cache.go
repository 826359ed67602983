package delay

import (
	"fmt"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

const (
	cacheBytes      = 32 << 20 // per broker
	shardCacheBytes = 1 << 20  // a shard may keep this much even if others fill the cache
	cacheOverhead   = 128      // per page
)

// Location implements shard.Locator.
func (m *machine) Location(offset wire.Offset) *shard.Location {
	if p := m.pages[offset]; p != nil {
		return &p.location
	}
	return nil
}

func (m *machine) readPage(p *page, buf []byte) ([]byte, error) {
	value, err := m.shard.ReadValue(p.offset, p.location, buf)
	if err != nil {
		return nil, fmt.Errorf("read the page at offset %d of delay shard %d: %w", p.offset, m.shard.Partition(), err)
	}
	return value, nil
}

// load makes p.entries valid until the next load. It may wait for the disk.
func (m *machine) load(p *page) error {
	if p.cached != nil && p.usedIn != m.ticks {
		p.usedIn = m.ticks
		m.cachedPages.MoveToBack(p.cached)
	}
	if p.entries != nil {
		return nil
	}
	value, err := m.readPage(p, nil)
	if err == nil {
		m.cache(p, value[pageHeaderBytes:])
	}
	return err
}

// view returns p's entries, which are valid until the next view. Unlike load, it leaves the cache to the releases.
func (m *machine) view(p *page) (_ []byte, err error) {
	if p.entries != nil {
		return p.entries, nil
	}
	if m.viewed != p {
		m.viewed = nil
		if m.viewedValue, err = m.readPage(p, m.viewedValue); err != nil {
			return nil, err
		}
		m.viewed = p
	}
	return m.viewedValue[pageHeaderBytes:], nil
}

// cache keeps a committed page's entries, in place of those that have been unused for longest.
func (m *machine) cache(p *page, entries []byte) {
	for m.c.cached.Load() > cacheBytes && m.cachedBytes > shardCacheBytes {
		m.evict(m.cachedPages.Front().Value.(*page))
	}
	p.entries, p.cached, p.usedIn = entries, m.cachedPages.PushBack(p), m.ticks
	m.charge(int64(len(entries) + cacheOverhead))
}

// ageCache runs in each tick. It gives up idle pages while the cache is over half full, since another shard cannot evict them.
func (m *machine) ageCache() {
	m.ticks++
	m.viewed, m.viewedValue = nil, nil
	for m.c.cached.Load() > cacheBytes/2 && m.cachedPages.Len() > 0 {
		p := m.cachedPages.Front().Value.(*page)
		if m.ticks-p.usedIn <= uint32(soonMillis/tickInterval.Milliseconds()) {
			return
		}
		m.evict(p)
	}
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
