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
)

// A Pool gives out reference-counted buffers in size classes, powers of two
// from 64 B to MaxBuf. Once warm, Get and Release allocate nothing.
//
// Each class keeps a short list of free buffers, so what a pool holds on to is
// bounded: buffers of 72 MiB if every class was busy since the last Trim. What is released
// beyond that goes to a bytebufferpool, from where the next burst takes it
// again unless the garbage collector was first.
//
// All methods may be called from any goroutine.
type Pool struct {
	name    string
	classes [classes]class
}

// A class holds the free buffers of one size.
type class struct {
	mu     sync.Mutex
	free   []*Buf // the last one released is the first one given out
	unused int    // so many of them, the first, have lain there since the last Trim
	live   int64
	gets   uint64
	misses uint64

	spill bytebufferpool.Pool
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
	b := p.classes[i].pop()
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
	if !p.classes[i].push(b, keep(i)) {
		p.classes[i].spill.Put(b.memory)
	}
}

// pop counts a Get and returns the free buffer released last, nil if none.
func (c *class) pop() *Buf {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gets++
	c.live++
	n := len(c.free)
	if n == 0 {
		c.misses++
		return nil
	}
	b := c.free[n-1]
	c.free[n-1] = nil
	c.free, c.unused = c.free[:n-1], min(c.unused, n-1)
	return b
}

// push counts a release and keeps b if there is room among keep free buffers.
func (c *class) push(b *Buf, keep int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live--
	if len(c.free) >= keep {
		return false
	}
	c.free = append(c.free, b)
	return true
}

// Trim leaves to the garbage collector the free buffers that nobody has needed since the
// call before. So a pool holds what its load takes now, not what the worst moment did:
// behind a stall requests come in every size.
func (p *Pool) Trim() {
	for i := range p.classes {
		c := &p.classes[i]
		c.mu.Lock()
		c.free = slices.Delete(c.free, 0, c.unused)
		c.unused = len(c.free)
		c.mu.Unlock()
	}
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
	for i := range p.classes {
		c := &p.classes[i]
		c.mu.Lock()
		s.Live += c.live
		s.LiveBytes += c.live * int64(sizeOf(i))
		s.KeptBytes += int64(len(c.free) * sizeOf(i))
		s.Gets += c.gets
		s.Misses += c.misses
		c.mu.Unlock()
	}
	return s
}
