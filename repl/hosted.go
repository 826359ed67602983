package repl

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// The hosted partitions are spread over many maps, because adding one copies its
// map. With a single map, a start would take quadratic time.
const (
	shardBits = 11
	shards    = 1 << shardBits
)

type shard map[wire.PartitionID]*Partition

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
			for _, p := range *m {
				l.partitions = append(l.partitions, p)
			}
		}
	}
	slices.SortFunc(l.partitions, func(a, b *Partition) int { return sched.CompareIDs(a.name.ID, b.name.ID) })
	l.logs = make([]*checkpoint.Log, len(l.partitions))
	for i, p := range l.partitions {
		l.logs[i] = p.log.checkpoints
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

func (s *Set) shard(id wire.PartitionID) *atomic.Pointer[shard] {
	mixed := (uint64(id.Topic) + uint64(id.Partition)) * 0x9E3779B97F4A7C15
	return &s.hosted[mixed>>(64-shardBits)]
}

func (s *Set) get(id wire.PartitionID) *Partition {
	if m := s.shard(id).Load(); m != nil {
		return (*m)[id]
	}
	return nil
}

// put returns false if the set is closed.
func (s *Set) put(p *Partition) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		p.hosted.Store(true)
		s.change(p.name.ID, func(m shard) { m[p.name.ID] = p })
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
		s.change(id, func(m shard) { delete(m, id) })
		s.hostedCount--
		p.dir.hosted.Add(-1)
		p.hosted.Store(false)
		for _, w := range s.watches.all[:s.watches.count] {
			w.forget(p)
		}
	}
}

// change replaces the shard of a partition. s.mu is held.
func (s *Set) change(id wire.PartitionID, f func(shard)) {
	next := shard{}
	if old := s.shard(id).Load(); old != nil {
		for k, v := range *old {
			next[k] = v
		}
	}
	f(next)
	s.shard(id).Store(&next)
	s.listing.Store(nil)
}
