package tier

import (
	"container/list"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// failureLifetime is how long a failed load answers for the store.
	failureLifetime = time.Second
	// claimLifetime is how long an entry is safe from eviction before its first use.
	claimLifetime = 2 * time.Second
	// prefetchLifetime is how long an entry that no reader asks for can keep others from being prefetched.
	prefetchLifetime = 10 * time.Second
	maxWaiters       = 4096    // of one entry
	maxQueued        = 1 << 14 // entries that wait for room
	entryBytes       = 512     // charged for each entry beside its contents
)

var errBusy = &wire.Error{Code: wire.CodeBusy, Message: "too many requests are waiting for the object store", RetryAfter: 50 * time.Millisecond, Limit: wire.LimitWork}

// A cache holds immutable values up to a size, least recently used first, and loads
// each missing one once, on a queue. Loads in flight count against the size. Its
// methods never block. Loads for which there is no room wait in line.
type cache[V any] struct {
	capacity int64
	queue    *work.Queue
	now      func() mem.Now
	judge    func(id wire.PartitionID, r ref, err error, done func(error))
	// retain and release, if set, count references: the cache has one to each value,
	// and get returns another.
	retain, release func(V)
	// sizeOf, if set, corrects the size of a loaded value.
	sizeOf func(V) int64

	mu      sync.Mutex
	entries map[cacheKey]*list.Element
	order   list.List // of *entry[V]
	size    int64
	ahead   int64 // of size, prefetched and not yet asked for

	line     []*entry[V]            // wait for room, oldest first
	queued   map[cacheKey]*entry[V] // the same
	admitter *work.Task             // serves the line
}

type cacheKey struct {
	id   wire.PartitionID
	key  string
	pos  int64
	end  wire.Offset // tells a block from a candidate in it
	kind kind
}

// An entry that is loading is also the error that says so.
type entry[V any] struct {
	cache *cache[V]
	key   cacheKey
	base  wire.Offset // of a loaded ref
	size  int64

	loading, prefetched bool
	waiters             []func()
	restore             func() // see keepPath
	value               V
	err                 error
	loaded              time.Duration
	used                bool
	load                func()        // nil once it has begun
	asked               time.Duration // when it last was, while it is in line
	created             time.Duration
}

func newCache[V any](capacity int64, q *work.Queue, now func() mem.Now, judge func(wire.PartitionID, ref, error, func(error))) *cache[V] {
	c := &cache[V]{capacity: capacity, queue: q, now: now, judge: judge, entries: map[cacheKey]*list.Element{}, queued: map[cacheKey]*entry[V]{}}
	c.admitter = q.NewTask(c.admit)
	return c
}

func (*entry[V]) Error() string { return "the object store is being read" }

// Notify calls f when the load has ended.
func (e *entry[V]) Notify(f func()) {
	e.cache.mu.Lock()
	loading := e.loading
	if loading {
		e.waiters = append(e.waiters, f)
	}
	e.cache.mu.Unlock()
	if !loading {
		f()
	}
}

// setRestore sets what runs at the end of the load, before the waiters.
func (e *entry[V]) setRestore(f func()) {
	e.cache.mu.Lock()
	defer e.cache.mu.Unlock()
	if e.loading {
		e.restore = f
	}
}

func (c *cache[V]) used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// overdue counts the loads that have been in line or running for longer than limit.
func (c *cache[V]) overdue(limit time.Duration) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.now().Mono - limit
	for at := c.order.Front(); at != nil; at = at.Next() {
		if e := at.Value.(*entry[V]); e.loading && e.created < before {
			n++
		}
	}
	for _, e := range c.line {
		if e.created < before {
			n++
		}
	}
	return n
}

// get returns what load returned for r, or an error with a Notify method while it
// runs. A prefetch is refused once prefetched entries fill half the cache.
func (c *cache[V]) get(id wire.PartitionID, r ref, prefetch bool, load func() (V, error)) (none V, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key, now := cacheKey{id, r.key, r.pos, r.end, r.kind}, c.now().Mono
	if at := c.entries[key]; at != nil {
		if e := at.Value.(*entry[V]); e.err == nil || now < e.loaded+failureLifetime || !e.used && now < e.loaded+maxBackoff {
			return c.use(at, prefetch)
		}
		c.remove(at)
	}
	if e := c.queued[key]; e != nil {
		if e.asked = now; len(e.waiters) >= maxWaiters {
			return none, errBusy
		}
		return none, e
	}
	e := &entry[V]{cache: c, key: key, base: r.base, size: r.size + entryBytes, loading: true, prefetched: prefetch, asked: now, created: now}
	e.load = func() {
		v, err := load()
		c.judge(id, r, err, func(err error) { e.finish(v, err) })
	}
	switch {
	case len(c.line) == 0 && (!prefetch || c.mayPrefetch(e.size, now)) && c.begin(e, now):
	case prefetch || len(c.line) == maxQueued:
		return none, errBusy
	default:
		c.line, c.queued[key] = append(c.line, e), e
		c.admitter.Wake()
	}
	return none, e
}

// has reports whether r is cached or on its way.
func (c *cache[V]) has(id wire.PartitionID, r ref) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := cacheKey{id, r.key, r.pos, r.end, r.kind}
	return c.entries[key] != nil || c.queued[key] != nil
}

// begin starts to load e, if there is room.
func (c *cache[V]) begin(e *entry[V], now time.Duration) bool {
	if !c.makeRoom(e.size, now) || !c.queue.Submit(e.load, func() { e.finish(*new(V), errPanic) }) {
		return false
	}
	e.load = nil
	c.insert(e)
	return true
}

// admit starts the loads of the line as far as there is room. Readers that have not asked for long must ask again.
func (c *cache[V]) admit() {
	var abandoned []*entry[V]
	c.mu.Lock()
	for now := c.now().Mono; len(c.line) > 0; c.line[0], c.line = nil, c.line[1:] {
		e := c.line[0]
		if now-e.asked > prefetchLifetime || c.entries[e.key] != nil { // see claim
			abandoned = append(abandoned, e)
		} else if !c.begin(e, now) {
			c.admitter.WakeAt(now + errBusy.RetryAfter)
			break
		}
		delete(c.queued, e.key)
	}
	c.mu.Unlock()
	for _, e := range abandoned {
		e.finish(*new(V), errBusy)
	}
}

// mayPrefetch stops counting the entries of readers that have paused or left. Those may never be
// evicted, because active readers put the blocks that they have finished first in line.
func (c *cache[V]) mayPrefetch(size int64, now time.Duration) bool {
	for at := c.order.Front(); at != nil && c.ahead+size > c.capacity/2; at = at.Next() {
		if e := at.Value.(*entry[V]); e.prefetched && !e.loading && now >= e.loaded+prefetchLifetime {
			e.prefetched = false
			c.ahead -= e.size
		}
	}
	return c.ahead+size <= c.capacity/2
}

func (c *cache[V]) use(at *list.Element, prefetch bool) (V, error) {
	e := at.Value.(*entry[V])
	c.order.MoveToBack(at)
	if e.prefetched && !prefetch {
		e.prefetched, c.ahead = false, c.ahead-e.size
	}
	switch {
	case !e.loading:
		if e.used = e.used || !prefetch; c.retain != nil {
			c.retain(e.value)
		}
		return e.value, e.err
	case len(e.waiters) >= maxWaiters:
		return e.value, errBusy
	}
	return e.value, e
}

// add caches a value that the caller has read itself, if there is room.
func (c *cache[V]) add(id wire.PartitionID, r ref, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := &entry[V]{cache: c, key: cacheKey{id, r.key, r.pos, r.end, r.kind}, size: r.size + entryBytes, value: v, used: true}
	if c.entries[e.key] == nil && c.queued[e.key] == nil && c.makeRoom(e.size, c.now().Mono) {
		c.insert(e)
	}
}

// claim caches a value as if it had just been loaded. If there is no room, later loads wait for the excess too.
func (c *cache[V]) claim(id wire.PartitionID, r ref, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key, now := cacheKey{id, r.key, r.pos, r.end, r.kind}, c.now().Mono
	if at := c.entries[key]; at != nil {
		if e := at.Value.(*entry[V]); e.err == nil {
			e.used, e.loaded = false, now
		}
		return
	}
	c.makeRoom(r.size+entryBytes, now)
	c.insert(&entry[V]{cache: c, key: key, size: r.size + entryBytes, value: v, loaded: now})
}

// demote makes r the next entry to be evicted.
func (c *cache[V]) demote(id wire.PartitionID, r ref) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at := c.entries[cacheKey{id, r.key, r.pos, r.end, r.kind}]; at != nil {
		c.order.MoveToFront(at)
	}
}

// evict removes the selected entries of a partition. It reports false if it had to leave one that is loading.
func (c *cache[V]) evict(id wire.PartitionID, selected func(base, end wire.Offset) bool) (all bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all = true
	for key, at := range c.entries {
		switch e := at.Value.(*entry[V]); {
		case key.id != id || !selected(e.base, key.end):
		case e.loading:
			all = false
		default:
			c.remove(at)
		}
	}
	return all
}

func (e *entry[V]) finish(v V, err error) {
	c := e.cache
	c.mu.Lock()
	if c.sizeOf != nil && err == nil {
		more := c.sizeOf(v) + entryBytes - e.size
		if e.size, c.size = e.size+more, c.size+more; e.prefetched {
			c.ahead += more
		}
	}
	if len(c.line) > 0 {
		c.admitter.Wake()
	}
	waiters, restore := e.waiters, e.restore
	e.restore = nil
	e.value, e.err, e.loading, e.loaded, e.waiters = v, err, false, c.now().Mono, nil
	c.mu.Unlock()
	if restore != nil {
		restore()
	}
	for _, wake := range waiters {
		wake()
	}
}

// makeRoom evicts entries until size more bytes fit. An empty cache takes any size.
func (c *cache[V]) makeRoom(size int64, now time.Duration) bool {
	for at := c.order.Front(); at != nil && c.size+size > c.capacity; {
		e, next := at.Value.(*entry[V]), at.Next()
		if !e.loading && (e.used || now >= e.loaded+claimLifetime) {
			c.remove(at)
		}
		at = next
	}
	return c.size+size <= c.capacity || c.size == 0
}

func (c *cache[V]) insert(e *entry[V]) {
	c.entries[e.key] = c.order.PushBack(e)
	if c.size += e.size; e.prefetched {
		c.ahead += e.size
	}
}

func (c *cache[V]) remove(at *list.Element) {
	e := c.order.Remove(at).(*entry[V])
	if delete(c.entries, e.key); c.release != nil {
		c.release(e.value)
	}
	if c.size -= e.size; e.prefetched {
		c.ahead -= e.size
	}
}
