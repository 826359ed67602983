package fetch

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A Follower applies the results for one partition.
type Follower interface {
	// Deliver has the partition's event loop call Cursor.Apply, which appends so many bytes.
	// Only with inline may it append on the calling goroutine. round is the time of the response.
	Deliver(bytes int, inline bool, round mem.Now)

	// AfterIteration follows Deliver, once all partitions of the response have had that.
	AfterIteration()

	// Poll has the event loop call Cursor.Report, on the calling goroutine if the loop is idle.
	Poll()

	// Commit is called in the loop with a high watermark that holds for the current position.
	Commit(highWatermark wire.Offset)

	// Apply is called in the loop with the result for the current position.
	// r is valid only during the call. It reports whether r was OK and wholly
	// appended, so that a result which continues it applies too.
	Apply(r *peer.ReplicaResult, now mem.Now) (complete bool)
}

// A Cursor is one partition's place in a fetcher. Its methods are for the
// partition's event loop, except Send and Abandon.
type Cursor struct {
	client   *Client
	id       wire.PartitionID
	disk     *disk.Monitor
	follower Follower
	fetcher  atomic.Pointer[fetcher] // nil while stopped; the loop stores, Send loads

	abandoned atomic.Bool // see Abandon

	// Owned by the event loop, and zero while stopped.
	spread           *spread              // which has chosen fetcher
	link             *link                // in fetcher; nil before the first position
	reported         peer.ReplicaPosition // last given to the fetcher
	applied          int                  // bytes of the results since then
	token            uint64               // whose result is awaited; 0: none
	issued, reserved uint64               // the newest token, and the last of its block
	retryAt          time.Duration        // no new token before then
}

// Init prepares c as a stopped cursor for a partition on disk d.
func (c *Cursor) Init(client *Client, id wire.PartitionID, d *disk.Monitor, f Follower) {
	*c = Cursor{client: client, id: id, disk: d, follower: f}
}

// Report queues the position for the leader if it has changed, and asks for the
// next result unless one is awaited. The cursor sets at.Token. A change of leader
// requires a Stop first.
func (c *Cursor) Report(leader wire.NodeID, lane Lane, at peer.ReplicaPosition, now mem.Now) {
	f := c.fetcher.Load()
	if s := c.client.spread.Load(); s != c.spread || f.lane != lane {
		f = c.join(s.route(leader, lane, c.id, c.disk))
		c.spread = s
	}
	if c.token == 0 && c.retryAt <= now.Mono {
		c.token = c.newToken(maxAhead)
	}
	at.Token = max(c.token, c.reported.Token)
	if at == c.reported {
		return
	}
	when := c.urgency(&at, lane)
	c.reported, c.applied = at, 0
	c.link = f.update(c, &at, when)
}

// join moves the cursor to the fetcher of r. The leader may hear of the new position before the removal of the
// old one or after it. It goes by the higher token, and results for the old tokens are dropped here.
func (c *Cursor) join(r route) *fetcher {
	if f := c.fetcher.Load(); f != nil && f.route == r {
		return f
	}
	c.leaveFetcher()
	f := c.client.fetcherFor(r)
	c.token, c.retryAt = 0, 0
	c.fetcher.Store(f)
	return f
}

// An urgency says whether a changed position is worth a request of its own. Otherwise it goes with the next one.
type urgency uint8

const (
	noHurry    urgency = iota // it tells of a background flush
	afterFlush                // it commits nothing, and the flush that does will bring another
	atOnce
)

// maxUnreportedBytes bounds an append whose report waits for its flush. After a larger one, the
// leader may have more than it can send ahead.
const maxUnreportedBytes = 64 << 10

func (c *Cursor) urgency(at *peer.ReplicaPosition, lane Lane) urgency {
	flushed, appended := c.reported, c.reported
	flushed.Flushed = at.Flushed
	appended.Token, appended.End, appended.HighWatermark = at.Token, at.End, at.HighWatermark
	switch {
	case !at.Sync && *at == flushed:
		return noHurry
	case at.Sync && *at == appended && at.End > c.reported.End && lane == LaneSync && c.applied <= maxUnreportedBytes:
		return afterFlush
	}
	return atOnce
}

// newToken returns a token above all earlier ones of the partition, leaving out at
// least skip. Leaving out maxAhead voids every result that the leader sent ahead.
// Tokens are reserved in blocks, so that fetches do not share a counter.
func (c *Cursor) newToken(skip uint64) uint64 {
	const block = 1 << 20
	if c.issued += skip + 1; c.issued+maxAhead > c.reserved {
		c.reserved = c.client.tokens.Add(block)
		c.issued = c.reserved - block + 1
	}
	return c.issued
}

// Send sends the requests that are due. Any goroutine may call it outside event loops.
func (c *Cursor) Send() {
	if f := c.fetcher.Load(); f != nil {
		f.send()
	}
}

// Apply passes on what the leader has sent since the last call. It reports whether that has answered
// a token, so that Report must follow. A high watermark alone needs no report.
func (c *Cursor) Apply(now mem.Now) (answered bool) {
	for more := true; more && c.link != nil; {
		var d *delivery
		var w peer.ReplicaWatermark
		d, w, more = c.fetcher.Load().take(c.link)
		if d != nil {
			c.applyDelivery(d, now)
			answered = true
		}
		if w.Token != 0 && w.Token == c.token {
			c.follower.Commit(w.HighWatermark)
			c.reported.HighWatermark = max(c.reported.HighWatermark, w.HighWatermark)
		}
	}
	return answered
}

func (c *Cursor) applyDelivery(d *delivery, now mem.Now) {
	defer d.release()
	c.applied += len(d.result.Data)
	c.apply(d.result, now)
}

// apply passes r to the follower. A result for an older token was computed for
// another position or leader, and is dropped.
func (c *Cursor) apply(r *peer.ReplicaResult, now mem.Now) {
	awaited := c.token
	if r.Token < awaited {
		return
	}
	c.token = 0 // also if r has overtaken the awaited result, since it is not sent again
	if r.Token == awaited && c.follower.Apply(r, now) && c.retryAt <= now.Mono {
		c.token = c.newToken(0)
	}
}

// Delay asks for no further result before the given time.
func (c *Cursor) Delay(until time.Duration) {
	c.retryAt = max(c.retryAt, until)
	if f := c.fetcher.Load(); f != nil {
		f.narrow(until)
	}
}

// Deadline returns the end of the last Delay, when Report must be called again.
func (c *Cursor) Deadline() time.Duration { return c.retryAt }

// Started reports whether a position was reported since the last Stop.
func (c *Cursor) Started() bool { return c.reported.Token != 0 }

// Stop leaves the session and drops any result still on its way.
func (c *Cursor) Stop() {
	c.leaveFetcher()
	c.reported, c.retryAt = peer.ReplicaPosition{}, 0
	c.token, c.issued, c.reserved = 0, 0, 0
}

func (c *Cursor) leaveFetcher() {
	if old := c.fetcher.Swap(nil); old != nil {
		old.remove(c)
	}
	c.spread, c.link = nil, nil
}

// Abandon withdraws the position for good, even if the event loop hangs on its disk. Otherwise the
// leader could take it for that of a later replica on another disk. If the fetcher hangs too, its
// session expires instead. Any goroutine may call it.
func (c *Cursor) Abandon() {
	c.abandoned.Store(true)
	if f := c.fetcher.Load(); f != nil {
		f.remove(c)
	}
}
