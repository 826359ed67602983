package fetch

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A Transport sends a request to another node; see repl.SetConfig.Call.
type Transport interface {
	Call(to wire.NodeID, lane Lane, req, resp wire.Message, done func(body *mem.Buf, err error))
}

// A Client is a node's follower side. It is safe for concurrent use.
type Client struct {
	rt        *sched.Runtime
	self      wire.NodeID
	transport Transport
	spread    atomic.Pointer[spread] // stored under mu

	brokerEpoch atomic.Int64             // 0 until the broker is registered
	tokens      atomic.Uint64            // the highest number given to a session or a token
	catchUp     atomic.Pointer[throttle] // nil: unlimited
	backfill    atomic.Pointer[throttle] // in place of a nil catchUp while there are backfills
	backfills   atomic.Int64
	parking     atomic.Bool // see SetParking
	bytesIn     mem.Counter

	mu       sync.Mutex
	fetchers table[*fetcher] // never shrinks
}

// NewClient returns the client of node self, which has no disks yet.
func NewClient(rt *sched.Runtime, self wire.NodeID, t Transport, s Sizing) *Client {
	c := &Client{rt: rt, self: self, transport: t}
	c.spread.Store(&spread{Sizing: s})
	return c
}

// BrokerEpoch returns the epoch of this node's registration, or 0.
func (c *Client) BrokerEpoch() int64 { return c.brokerEpoch.Load() }

// SetBrokerEpoch sets that epoch. A change starts new sessions.
func (c *Client) SetBrokerEpoch(epoch int64) { c.brokerEpoch.Store(epoch) }

// BytesIn returns the total of record bytes received.
func (c *Client) BytesIn() int64 { return c.bytesIn.Load() }

func (c *Client) fetcherFor(r route) *fetcher {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.fetchers.get(r)
	if f == nil {
		f = &fetcher{client: c, route: r, backlogs: map[*disk.Monitor]*atomic.Int64{}, links: map[wire.PartitionID]*link{}}
		f.retry.F, f.resume.F = f.release, f.send
		c.fetchers = c.fetchers.with(r, f)
	}
	return f
}

func (c *Client) allFetchers() table[*fetcher] {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fetchers
}

// Fetchers returns the number of fetchers that have partitions.
func (c *Client) Fetchers() (n int) {
	for _, f := range c.allFetchers() {
		f.mu.Lock()
		n += min(len(f.links), 1)
		f.mu.Unlock()
	}
	return n
}

// SilentLeaders returns, in order, the brokers that have left any fetcher without a response
// for a session timeout, even to requests that ask for no records.
func (c *Client) SilentLeaders() (nodes []wire.NodeID) {
	for _, f := range c.allFetchers() {
		f.mu.Lock()
		if f.silentSince != 0 && c.rt.Mono()-f.silentSince >= sessionTimeout {
			nodes = append(nodes, f.node)
		}
		f.mu.Unlock()
	}
	return slices.Compact(nodes)
}

// A throttle limits the bytes fetched on the catch-up lane.
type throttle struct {
	*mem.Bucket
	rate int64
}

// SetCatchUpRate limits the catch-up lane to rate bytes per second; 0 removes the limit.
func (c *Client) SetCatchUpRate(rate int64) { setRate(&c.catchUp, rate) }

// SetBackfillRate sets the limit that applies without a catch-up rate, while a backfill is counted.
func (c *Client) SetBackfillRate(rate int64) { setRate(&c.backfill, rate) }

// CountBackfill notes that a backfill begins or ends.
func (c *Client) CountBackfill(begins bool) {
	if begins {
		c.backfills.Add(1)
	} else {
		c.backfills.Add(-1)
	}
}

// throttle returns the limit in force on lane, or nil.
func (c *Client) throttle(lane Lane) *throttle {
	if lane != LaneCatchUp {
		return nil
	}
	if t := c.catchUp.Load(); t != nil || c.backfills.Load() == 0 {
		return t
	}
	return c.backfill.Load()
}

func setRate(t *atomic.Pointer[throttle], rate int64) {
	switch old := t.Load(); {
	case rate <= 0:
		t.Store(nil)
	case old == nil || old.rate != rate:
		t.Store(&throttle{mem.NewBucket(rate, min(max(rate/8, 1), maxFetchBytes)), rate})
	}
}

// Charge counts n bytes received on lane, also against its rate limit.
func (c *Client) Charge(lane Lane, n int) {
	c.bytesIn.Add(int64(n))
	if t := c.throttle(lane); t != nil {
		t.Take(mem.Now{Mono: c.rt.Mono()}, int64(n))
	}
}

// Read sends a repair's request on the catch-up connection. resp is valid until done
// releases body, which may be nil.
func (c *Client) Read(donor wire.NodeID, req *peer.ReplicaReadRequest, resp *peer.ReplicaReadResponse, done func(body *mem.Buf, err error)) {
	c.transport.Call(donor, LaneCatchUp, req, resp, done)
}
