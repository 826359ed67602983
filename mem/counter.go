package mem

import "sync/atomic"

// A Counter is a sum that many cores add to and that is rarely read. Its zero
// value is ready to use; it must not be copied.
type Counter struct {
	shared atomic.Int64
	shards shards[atomic.Int64]
}

// Add adds n, which may be negative.
func (c *Counter) Add(n int64) {
	if local := c.shards.local(); local != nil {
		local.Add(n)
	} else if addContended(&c.shared, n) {
		c.shards.split()
	}
}

// Load returns the sum. Concurrent additions may or may not be included.
func (c *Counter) Load() int64 {
	sum := c.shared.Load()
	for s := range c.shards.all {
		sum += s.Load()
	}
	return sum
}

// addContended adds n to v and reports whether another write came in between.
func addContended(v *atomic.Int64, n int64) bool {
	before := v.Load()
	return v.Add(n) != before+n
}
