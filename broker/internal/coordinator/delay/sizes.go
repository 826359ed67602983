package delay

import (
	"maps"
	"sync"

	"github.com/teralog/teralog/wire"
)

// topicSizes is the size of a shard's pages by target topic. Only its machine writes it.
type topicSizes struct {
	changed func(wire.TopicID) // may be nil

	mu    sync.Mutex
	bytes map[wire.TopicID]int64
}

func (s *topicSizes) add(topic wire.TopicID, bytes int32) {
	if s.changed != nil {
		defer s.changed(topic)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes == nil {
		s.bytes = map[wire.TopicID]int64{}
	}
	s.bytes[topic] += int64(bytes)
	if s.bytes[topic] == 0 {
		delete(s.bytes, topic)
	}
}

// setSize takes the length of a new page's record. Each entry may be released in a batch of its
// own, and must not grow by that.
func (p *page) setSize(stored int) {
	p.stored, p.size = int32(stored), int32(stored)+p.count*wire.HeaderSize
}

// SizeOf returns about how much the records of b add to Sizes.
func SizeOf(b wire.Batch) int64 {
	return int64(b.RecordsLength()) + int64(b.Count())*(wire.HeaderSize+entryOverhead+8) + pageHeaderBytes
}

// Sizes returns the bytes that wait for each topic, for each shard that is served here. They
// include those of open transactions and a mirror's copies.
func (c *Coordinator) Sizes() map[int32]map[wire.TopicID]int64 {
	all := map[int32]map[wire.TopicID]int64{}
	for key, shard := range c.sizes.Range {
		s := key.(*topicSizes)
		s.mu.Lock()
		all[shard.(int32)] = maps.Clone(s.bytes)
		s.mu.Unlock()
	}
	return all
}
