package wire

import "time"

// slowResponse is how long a response must have been arriving for the link to count as slow.
const slowResponse = time.Second

// An arrival is the part of a response that has been read.
type arrival struct {
	began time.Time
	bytes int
}

// noteArrival is called by the reader before each read.
func (c *Conn) noteArrival(now time.Time) {
	switch a := &c.arriving; {
	case a.bytes == 0:
		a.began = now
	case c.in.Buffered() > a.bytes && now.Sub(a.began) >= slowResponse:
		c.mu.Lock()
		c.progressed = now
		c.mu.Unlock()
	}
	c.arriving.bytes = c.in.Buffered()
}

// Receiving reports whether a response that is slow to arrive has made progress within the
// last period. A call that is overdue then waits for the link, and not for the broker.
func (c *Conn) Receiving(period time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.progressed.IsZero() && time.Since(c.progressed) < period
}
