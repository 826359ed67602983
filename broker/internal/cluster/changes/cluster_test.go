package changes

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A cluster has a feed for each of its brokers, which share one host's metadata.
type cluster struct {
	*nodetest.Host
	t        *testing.T
	topic    wire.TopicID
	feeds    []*Feed                       // of nodes 1 and up
	delays   map[wire.NodeID]time.Duration // of a node's responses
	deaf     wire.NodeID                   // reads no requests
	skew     time.Duration                 // of the wall clock, times the node
	requests int
}

func newCluster(t *testing.T, size int) *cluster {
	h := nodetest.New(t)
	c := &cluster{Host: h, t: t, topic: h.Create("a").ID().Topic, delays: map[wire.NodeID]time.Duration{}}
	for node := wire.NodeID(1); int(node) <= size; node++ {
		if node > 1 {
			r := h.Node.Image().Broker(1).Registration
			r.Node, r.Incarnation, r.Dirs = node, h.NewID(), []coord.BrokerDir{{ID: h.NewID(), Path: "a"}}
			r.Listeners = []coord.Listener{{Name: coord.ListenerPeer, Addr: fmt.Sprintf("n%d:1", node)}}
			h.Must(h.Submit(coord.RegisterBroker{Registration: r}))
			h.Must(h.Submit(coord.UnfenceBroker{Node: node, Epoch: h.Node.Image().Broker(node).Epoch}))
		}
		now := func() mem.Now {
			return mem.Now{Mono: h.Now().Mono, Wall: h.Now().Wall + int64(node)*c.skew.Milliseconds()}
		}
		c.feeds = append(c.feeds, NewFeed(Config{ID: h.NewID(), Set: h.Set, Image: h.Node.Image, Now: now, Wheel: h.Work.Wheel(), Net: c}))
	}
	h.Advance(5 * time.Second)
	return c
}

func (c *cluster) Call(to wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	c.requests++
	if to == c.deaf {
		return
	}
	c.feeds[to-1].Serve(req.(*peer.ChangesRequest), func(r *peer.ChangesResponse) {
		deliver := func() {
			*resp.(*peer.ChangesResponse) = *r
			done(nil)
		}
		if delay := c.delays[to]; delay > 0 {
			c.Work.Wheel().At(c.Now().Mono+delay, deliver)
		} else {
			deliver()
		}
	})
}

// expect polls with all cursors at once. Each must end exactly once, within its timeouts.
func (c *cluster) expect(when string, changed, all bool, cursors ...*Cursor) {
	c.t.Helper()
	pending := len(cursors)
	for _, cursor := range cursors {
		cursor.Poll(func(got Topics) {
			pending--
			if pending < 0 || got.All != all || slices.Contains(got.IDs, c.topic) != changed {
				c.t.Errorf("%s: got %+v with %d polls pending, want changed: %v, all: %v", when, got, pending, changed, all)
			}
		})
	}
	c.Advance(2 * pollTimeout)
	if pending > 0 {
		c.t.Fatalf("%s: %d polls have not ended", when, pending)
	}
}

// quietCursor returns a cursor whose last poll found nothing.
func (c *cluster) quietCursor(f *Feed) *Cursor {
	cursor := f.NewCursor()
	c.expect("at first", true, false, cursor)
	c.expect("while idle", false, false, cursor)
	return cursor
}

func TestIdlePollsDoNotGrowWithTheCluster(t *testing.T) {
	const size = 40
	c := newCluster(t, size)
	var cursors []*Cursor
	for _, f := range c.feeds {
		cursors = append(cursors, c.quietCursor(f))
	}
	c.requests = 0
	c.expect("while idle", false, false, cursors...)
	if c.requests != 2*size {
		t.Errorf("%d brokers sent %d requests, want two each", size, c.requests)
	}
	c.feeds[7].Note(c.topic)
	c.expect("after a change", true, false, cursors...)
}

func TestRelayReusesNoEarlierRound(t *testing.T) {
	c := newCluster(t, minBrokersToRelay)
	first, second := c.quietCursor(c.feeds[0]), c.quietCursor(c.feeds[1])
	c.delays[4] = 200 * time.Millisecond
	first.Poll(func(Topics) {})
	c.Advance(100 * time.Millisecond)
	c.feeds[2].Note(c.topic)
	c.expect("during a round", true, false, second)
}

func TestWrongClock(t *testing.T) {
	c := newCluster(t, minBrokersToRelay)
	cursor := c.quietCursor(c.feeds[0])
	for _, c.skew = range []time.Duration{1000 * time.Hour, -1000 * time.Hour, 0} {
		c.expect("after a step", false, false, cursor)
		c.feeds[2].Note(c.topic)
		c.expect("after a change", true, false, cursor)
		c.deaf = 2
		c.expect("without a response", false, true, cursor)
		healthtest.Want(t, c.feeds[0].Health, c.feeds[0].config.Now())
		c.deaf = 0
		c.expect("with one", false, false, cursor)
	}
}

func TestSlowPeer(t *testing.T) {
	for _, slow := range []wire.NodeID{2, minBrokersToRelay} { // the last is the relay
		c := newCluster(t, minBrokersToRelay)
		cursor := c.quietCursor(c.feeds[0])
		c.feeds[slow-1].Note(c.topic)
		c.delays[slow] = 3 * pollTimeout
		c.expect("without a response", false, true, cursor)
		c.expect("as that arrives", false, true, cursor)
		c.delays[slow] = pollTimeout / 2
		c.expect("with one in time", true, false, cursor)
	}
}

func TestPeerThatNeverReads(t *testing.T) {
	for _, deaf := range []wire.NodeID{2, minBrokersToRelay} {
		c := newCluster(t, minBrokersToRelay)
		cursor := c.quietCursor(c.feeds[0])
		c.deaf = deaf
		for range 5 + stuckAfter/(2*pollTimeout) {
			c.feeds[2].Note(c.topic)
			c.expect("after a change on another broker", true, true, cursor)
		}
		healthtest.Want(t, c.feeds[0].Health, c.Now(), "changes_stuck")
		c.deaf = 0
		c.expect("once it reads", false, false, cursor)
		healthtest.Want(t, c.feeds[0].Health, c.Now())
	}
}

func TestRelayQueueIsBounded(t *testing.T) {
	c, responses := newCluster(t, 1), 0
	for range maxRelayed + 1 {
		c.feeds[0].Serve(&peer.ChangesRequest{Relay: true}, func(*peer.ChangesResponse) { responses++ })
	}
	early := responses
	c.Advance(relayGap)
	if early != 1 || responses != maxRelayed+1 {
		t.Errorf("%d responses at once, and %d in all", early, responses)
	}
}
