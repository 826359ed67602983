package repl

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// The table has a block for every 1,024 partitions of a topic. In a request that names many of
// them, a look-up then costs at most one cache miss. The blocks are spread over many maps,
// because adding one copies its map. With a single map, a start would take quadratic time.
const (
	blockBits = 10
	shardBits = 11
	shards    = 1 << shardBits
)

type shard map[blockID]*block

type blockID struct {
	topic  wire.TopicID
	number int64
}

type block struct {
	slots []atomic.Pointer[Partition] // of constant length; nil: not hosted
	used  int                         // guarded by Set.mu
}

func slotOf(id wire.PartitionID) (_ blockID, slot int) {
	return blockID{id.Topic, int64(id.Partition >> blockBits)}, int(id.Partition & (1<<blockBits - 1))
}

// A listing is an immutable list of the hosted partitions, ordered by ID.
type listing struct {
	partitions []*Partition
	logs       []*checkpoint.Log // theirs, in the same order
}

// Partitions returns the hosted partitions, ordered by ID. The slice is shared and
// must not be changed.
func (s *Set) Partitions() []*Partition { return s.list().partitions }

func (s *Set) list() *listing {
	if l := s.listing.Load(); l != nil {
		return l
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l := new(listing)
	for i := range s.hosted {
		if m := s.hosted[i].Load(); m != nil {
			for _, b := range *m {
				l.partitions = b.appendAll(l.partitions)
			}
		}
	}
	slices.SortFunc(l.partitions, func(a, b *Partition) int { return sched.CompareIDs(a.name.ID, b.name.ID) })
	l.logs = make([]*checkpoint.Log, len(l.partitions))
	for i, p := range l.partitions {
		l.logs[i] = &p.log.checkpoints
	}
	s.listing.Store(l)
	return l
}

// reserve keeps two calls from opening one log.
func (s *Set) reserve(id wire.PartitionID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errShutdown
	}
	if s.opening[id] || s.get(id) != nil {
		panic(fmt.Sprintf("BUG: partition %v is hosted twice", id))
	}
	if limit := s.config.MaxHosted; s.hostedCount+len(s.opening) >= limit {
		return wire.Errorf(wire.CodeOffline, "this broker has reached its limit of %d partitions", limit)
	}
	s.opening[id] = true
	return nil
}

func (s *Set) unreserve(id wire.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.opening, id)
}

func (b *block) appendAll(all []*Partition) []*Partition {
	for i := range b.slots {
		if p := b.slots[i].Load(); p != nil {
			all = append(all, p)
		}
	}
	return all
}

func (s *Set) shard(id blockID) *atomic.Pointer[shard] {
	mixed := (uint64(id.topic) + uint64(id.number)) * 0x9E3779B97F4A7C15
	return &s.hosted[mixed>>(64-shardBits)]
}

// block returns nil if none of the block's partitions is hosted.
func (s *Set) block(id blockID) *block {
	if m := s.shard(id).Load(); m != nil {
		return (*m)[id]
	}
	return nil
}

func (s *Set) get(id wire.PartitionID) *Partition {
	key, slot := slotOf(id)
	if b := s.block(key); b != nil && slot < len(b.slots) {
		return b.slots[slot].Load()
	}
	return nil
}

// put returns false if the set is closed.
func (s *Set) put(p *Partition) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		p.hosted.Store(true)
		s.store(p.name.ID, p)
		s.hostedCount++
		p.dir.hosted.Add(1)
		delete(s.opening, p.name.ID) // or it would count twice against the limit
		s.Notify(p)
		s.queued.Add(p)
		p.log.checkpoints.MarkChanged()
	}
	return !s.closed
}

func (s *Set) remove(id wire.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.get(id); p != nil {
		s.store(id, nil)
		s.hostedCount--
		p.dir.hosted.Add(-1)
		p.hosted.Store(false)
		for _, w := range s.watches.all[:s.watches.count] {
			w.forget(p)
		}
	}
}

// store fills the empty slot of a partition, or with nil empties its full one. s.mu is held.
func (s *Set) store(id wire.PartitionID, p *Partition) {
	key, slot := slotOf(id)
	b := s.block(key)
	if b == nil || slot >= len(b.slots) {
		b = b.grown(slot)
		s.changeShard(key, func(m shard) { m[key] = b })
	}
	b.slots[slot].Store(p)
	if p != nil {
		b.used++
	} else if b.used--; b.used == 0 {
		s.changeShard(key, func(m shard) { delete(m, key) })
	}
	s.listing.Store(nil)
}

// grown returns a copy of b, which may be nil, that has the slot.
func (b *block) grown(slot int) *block {
	next := &block{slots: make([]atomic.Pointer[Partition], 1<<bits.Len(uint(slot)))}
	if b != nil {
		next.used = b.used
		for i := range b.slots {
			next.slots[i].Store(b.slots[i].Load())
		}
	}
	return next
}

// changeShard replaces the shard of a block. s.mu is held.
func (s *Set) changeShard(id blockID, change func(shard)) {
	next := shard{}
	if old := s.shard(id).Load(); old != nil {
		maps.Copy(next, *old)
	}
	change(next)
	s.shard(id).Store(&next)
}
