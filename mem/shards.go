package mem

import (
	"sync"
	"sync/atomic"
)

const numShards = 64

// shards holds a T for each core, so that cores do not write to the same cache
// line. Owners start with one shared value and call split when they find it
// contended, so those that are not cost no memory. Any goroutine may use any shard.
type shards[T any] struct {
	array atomic.Pointer[[numShards]shard[T]]
}

type shard[T any] struct {
	value T
	_     [64]byte
}

func (s *shards[T]) split() {
	if s.array.Load() == nil {
		s.array.CompareAndSwap(nil, new([numShards]shard[T]))
	}
}

// local returns the shard of the calling core, or nil before split.
func (s *shards[T]) local() *T {
	if a := s.array.Load(); a != nil {
		return &a[localShard()].value
	}
	return nil
}

func (s *shards[T]) all(yield func(*T) bool) {
	a := s.array.Load()
	for i := 0; a != nil && i < len(a) && yield(&a[i].value); i++ {
	}
}

// A sync.Pool tends to return what the same core put in. Only speed depends on that.
var (
	lastShard    atomic.Uint32
	shardNumbers = sync.Pool{New: func() any { return uint8(lastShard.Add(1) % numShards) }}
)

func localShard() uint8 {
	n := shardNumbers.Get()
	shardNumbers.Put(n)
	return n.(uint8)
}
