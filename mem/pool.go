package mem

import (
	"fmt"
	"math/bits"
	"slices"
	"sync"

	"github.com/valyala/bytebufferpool"
)

// MaxBuf is the largest buffer a Pool gives, in bytes.
const MaxBuf = minBuf << (classes - 1) // 64 MiB

const (
	minBuf    = 64
	classes   = 21
	keepBytes = 4 << 20  // a class keeps free buffers up to this many bytes,
	keepBufs  = 1024     // up to this many of them,
	keepOne   = 16 << 20 // and one at least, if it has up to this size

	cachedClasses = 13        // a core caches buffers of up to 256 KiB,
	cacheBytes    = 512 << 10 // up to this many bytes of each class,
	cacheBufs     = 64        // and up to this many of them
)

// A Pool gives out reference-counted buffers in size classes, powers of two
// from 64 B to MaxBuf. Once warm, Get and Release allocate nothing.
//
// Each class keeps a short list of free buffers, so what a pool holds on to is
// bounded: buffers of 72 MiB if every class was busy since the last Trim. What is released
// beyond that goes to a bytebufferpool, from where the next burst takes it
// again unless the garbage collector was first.
//
// Once cores contend for the pool, each also caches up to 3.5 MiB of small buffers.
//
// All methods may be called from any goroutine.
type Pool struct {
	name    string
	classes [classes]class
	caches  shards[[cachedClasses]freeList]
}

// A class holds the free buffers of one size.
type class struct {
	freeList
	spill bytebufferpool.Pool
}

// A freeList counts the gets and releases that it serves. Only sums over a pool's lists have meaning.
type freeList struct {
	mu     sync.Mutex
	free   []*Buf // the last one released is the first one given out
	unused int    // so many of them, the first, have lain there since the last Trim
	live   int64
	gets   uint64
	misses uint64
}

// NewPool returns an empty pool; name tells it from others in Stats.
func NewPool(name string) *Pool {
	return &Pool{name: name}
}

// Get returns a buffer with one reference and B of length n, 0 ≤ n ≤ MaxBuf.
// What B holds is undefined; its capacity is that of the size class.
func (p *Pool) Get(n int) *Buf {
	if n < 0 || n > MaxBuf {
		panic(fmt.Sprintf("BUG: buffer of %d bytes asked of pool %q, which has 0 to %d", n, p.name, MaxBuf))
	}
	i := classOf(n)
	b := p.take(i)
	switch {
	case b == nil:
		b = &Buf{pool: p, memory: p.classes[i].unspill(sizeOf(i))}
	case Checked:
		b.exhume()
	}
	b.refs.Store(1)
	b.B = b.memory.B[:n]
	return b
}

// put takes b back from its last holder.
func (p *Pool) put(b *Buf) {
	i := classOf(len(b.memory.B))
	if Checked {
		b = b.bury()
	}
	b.B = nil
	if c := p.cache(i); c != nil {
		c.mu.Lock()
		kept := c.push(b, min(cacheBytes/minBuf>>i, cacheBufs))
		c.mu.Unlock()
		if kept {
			return
		}
	}
	c := p.lockClass(i)
	defer c.mu.Unlock()
	if !c.push(b, keep(i)) {
		c.live--
		c.spill.Put(b.memory)
	}
}

// take counts a Get and returns a free buffer of class i, or nil.
func (p *Pool) take(i int) *Buf {
	if c := p.cache(i); c != nil {
		c.mu.Lock()
		b := c.pop()
		c.mu.Unlock()
		if b != nil {
			return b
		}
	}
	c := p.lockClass(i)
	defer c.mu.Unlock()
	b := c.pop()
	if b == nil {
		c.gets, c.live, c.misses = c.gets+1, c.live+1, c.misses+1
	}
	return b
}

// cache returns the calling core's list for class i, or nil.
func (p *Pool) cache(i int) *freeList {
	if lists := p.caches.local(); lists != nil && i < cachedClasses {
		return &lists[i]
	}
	return nil
}

func (p *Pool) lockClass(i int) *class {
	c := &p.classes[i]
	if !c.mu.TryLock() {
		p.caches.split()
		c.mu.Lock()
	}
	return c
}

// pop returns the buffer released last, or nil.
func (c *freeList) pop() *Buf {
	n := len(c.free)
	if n == 0 {
		return nil
	}
	c.gets++
	c.live++
	b := c.free[n-1]
	c.free[n-1] = nil
	c.free, c.unused = c.free[:n-1], min(c.unused, n-1)
	return b
}

// push keeps b unless the list already holds limit buffers.
func (c *freeList) push(b *Buf, limit int) bool {
	if len(c.free) >= limit {
		return false
	}
	c.live--
	c.free = append(c.free, b)
	return true
}

// eachList calls f with every list, locked, and the size of its buffers.
func (p *Pool) eachList(f func(c *freeList, size int)) {
	visit := func(c *freeList, i int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		f(c, sizeOf(i))
	}
	for i := range p.classes {
		visit(&p.classes[i].freeList, i)
	}
	for lists := range p.caches.all {
		for i := range lists {
			visit(&lists[i], i)
		}
	}
}

// Trim leaves to the garbage collector the free buffers that nobody has needed since the
// call before. So a pool holds what its load takes now, not what the worst moment did:
// behind a stall requests come in every size.
func (p *Pool) Trim() {
	p.eachList(func(c *freeList, _ int) {
		c.free = slices.Delete(c.free, 0, c.unused)
		c.unused = len(c.free)
	})
}

// unspill returns memory of the given size from past bursts or, if the
// collector took it, from the heap.
func (c *class) unspill(size int) *bytebufferpool.ByteBuffer {
	m := c.spill.Get()
	if cap(m.B) < size {
		m.B = allocate(size)
	}
	m.B = m.B[:size:size]
	return m
}

// Buffers of skewFrom bytes and more begin skew bytes behind the start of their memory,
// which is that of a page. AMD's Zen 3 copies twenty times slower (REP MOVSB, which is how
// Linux copies) to a place that lies 1 to 31 bytes further into its page than the source
// does. And there a socket with nothing to send puts a batch: at the start of a page, but
// for the few bytes that a request has before it.
const skewFrom, skew = 16 << 10, 512

// allocate returns new memory for a buffer.
func allocate(size int) []byte {
	if size < skewFrom {
		return make([]byte, size)
	}
	return make([]byte, skew+size)[skew:]
}

// classOf returns the index of the smallest class that holds n bytes.
func classOf(n int) int {
	return bits.Len(uint(max(n, minBuf)-1)) - bits.Len(minBuf-1)
}

// sizeOf returns the bytes of a buffer in class i.
func sizeOf(i int) int { return minBuf << i }

// keep returns how many free buffers class i keeps at most.
func keep(i int) int {
	n := min(keepBytes/sizeOf(i), keepBufs)
	if n == 0 && sizeOf(i) <= keepOne {
		return 1
	}
	return n
}

// PoolStats are a pool's counters at one moment.
type PoolStats struct {
	Name      string
	Live      int64  // buffers that are out
	LiveBytes int64  // their memory, in whole size classes
	KeptBytes int64  // memory of the free buffers that are kept
	Gets      uint64 // since the pool was made
	Misses    uint64 // the Gets among them that found no free buffer kept
}

// Stats returns the pool's counters, each class at a moment of its own.
func (p *Pool) Stats() PoolStats {
	s := PoolStats{Name: p.name}
	p.eachList(func(c *freeList, size int) {
		s.Live += c.live
		s.LiveBytes += c.live * int64(size)
		s.KeptBytes += int64(len(c.free) * size)
		s.Gets += c.gets
		s.Misses += c.misses
	})
	s.Live, s.LiveBytes = max(s.Live, 0), max(s.LiveBytes, 0) // a release may be seen without its get
	return s
}
