package fetch

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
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
	disks     atomic.Pointer[[]*disk.Monitor] // those that may have replicas

	brokerEpoch atomic.Int64             // 0 until the broker is registered
	tokens      atomic.Uint64            // the highest number given to a session or a token
	catchUp     atomic.Pointer[throttle] // nil: unlimited
	backfill    atomic.Pointer[throttle] // in place of a nil catchUp while there are backfills
	backfills   atomic.Int64
	parking     atomic.Bool // see SetParking
	bytesIn     mem.Counter

	mu       sync.Mutex
	fetchers map[route]*fetcher // never shrinks
}

// NewClient returns the client of node self.
func NewClient(rt *sched.Runtime, self wire.NodeID, t Transport, disks []*disk.Monitor) *Client {
	c := &Client{rt: rt, self: self, transport: t, fetchers: map[route]*fetcher{}}
	c.disks.Store(&disks)
	return c
}

// AddDisk adds one of the node's disks. Calls must not overlap.
func (c *Client) AddDisk(d *disk.Monitor) { c.disks.Store(new(append(*c.disks.Load(), d))) }

// BrokerEpoch returns the epoch of this node's registration, or 0.
func (c *Client) BrokerEpoch() int64 { return c.brokerEpoch.Load() }

// SetBrokerEpoch sets that epoch. A change starts new sessions.
func (c *Client) SetBrokerEpoch(epoch int64) { c.brokerEpoch.Store(epoch) }

// BytesIn returns the total of record bytes received.
func (c *Client) BytesIn() int64 { return c.bytesIn.Load() }

func (c *Client) fetcherFor(leader wire.NodeID, lane Lane) *fetcher {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := route{leader, lane}
	if c.fetchers[r] == nil {
		f := &fetcher{client: c, route: r, backlogs: map[*disk.Monitor]*atomic.Int64{}, links: map[wire.PartitionID]*link{}}
		f.retry.F, f.resume.F = f.release, f.send
		c.fetchers[r] = f
	}
	return c.fetchers[r]
}

// SilentLeaders returns, in order, the brokers that have not responded for a session
// timeout even to fetches that ask for no records.
func (c *Client) SilentLeaders() (nodes []wire.NodeID) {
	c.mu.Lock()
	fetchers := slices.Collect(maps.Values(c.fetchers))
	c.mu.Unlock()
	for _, f := range fetchers {
		f.mu.Lock()
		if f.silentSince != 0 && c.rt.Mono()-f.silentSince >= sessionTimeout {
			nodes = append(nodes, f.node)
		}
		f.mu.Unlock()
	}
	slices.Sort(nodes)
	return nodes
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
func (c *Client) Read(donor wire.NodeID, req *wire.ReplicaReadRequest, resp *wire.ReplicaReadResponse, done func(body *mem.Buf, err error)) {
	c.transport.Call(donor, LaneCatchUp, req, resp, done)
}
