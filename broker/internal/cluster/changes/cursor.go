package changes

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// pollTimeout is how long a Cursor waits for a broker.
const pollTimeout = 500 * time.Millisecond

// A Cursor follows the feeds of all brokers for one service.
type Cursor struct {
	// Records, if set before the first poll, leaves out changes of the metadata and of how a log is
	// stored. It adds the logs of @groups and @delays.
	Records bool

	config    *Config
	outages   *outages
	seen      *coord.Image
	positions map[wire.NodeID]peer.FeedPosition
	quiet     bool // the last poll found no change of a log
}

// Topics is the outcome of a poll.
type Topics struct {
	IDs []wire.TopicID // ascending; some may be deleted or not yet known here
	All bool           // any other topic may have changed too
}

// NewCursor returns a cursor whose first poll names every topic.
func (f *Feed) NewCursor() *Cursor { return &Cursor{config: &f.config, outages: &f.outages} }

// Poll finds the topics whose metadata or logs have changed since the last call, which must
// have ended. done runs on any goroutine.
func (c *Cursor) Poll(done func(Topics)) {
	image := c.config.Image()
	var found Topics
	if !c.Records {
		for before, after := range image.TopicChanges(c.seen) {
			found.IDs = append(found.IDs, cmp.Or(after, before).ID)
		}
		c.seen = image
	}
	brokers := sources(image)
	finish := func(logs Topics) {
		c.quiet = len(logs.IDs) == 0 && !logs.All
		ids := append(found.IDs, logs.IDs...)
		slices.Sort(ids)
		done(Topics{slices.Compact(ids), logs.All})
	}
	if !c.quiet || len(brokers) < minBrokersToRelay {
		c.askAll(brokers, nil, finish)
		return
	}
	// The last broker is the least likely to have a voter's work as well.
	c.ask(brokers[len(brokers)-1], peer.ChangesRequest{Relay: true}, func(resp *peer.ChangesResponse) {
		if resp == nil {
			resp = new(peer.ChangesResponse)
		}
		c.askAll(brokers, resp.Feeds, finish)
	})
}

// sources returns the brokers that may lead a partition, in order.
func sources(image *coord.Image) (nodes []wire.NodeID) {
	for _, b := range image.Brokers() {
		if !b.Fenced && (!b.Witness() || image.Load(b.Node).Replicas > 0) {
			nodes = append(nodes, b.Node)
		}
	}
	return nodes
}

// askAll advances the positions, and passes on the topics in no order. It skips the brokers whose
// place in current holds the position that the cursor has already.
func (c *Cursor) askAll(brokers []wire.NodeID, current []peer.FeedPosition, done func(Topics)) {
	if len(brokers) == 0 {
		done(Topics{All: true})
		return
	}
	old, responses := c.positions, make([]*peer.ChangesResponse, len(brokers))
	finished := work.Countdown(len(brokers), func() {
		var found Topics
		c.positions = make(map[wire.NodeID]peer.FeedPosition, len(brokers))
		for i, resp := range responses {
			node := brokers[i]
			c.outages.note(node, resp == nil, c.config.Now().Mono)
			if resp == nil {
				c.positions[node], found.All = old[node], true
			} else {
				c.positions[node] = peer.FeedPosition{Feed: resp.Feed, Position: resp.Position}
				found.IDs = append(found.IDs, slices.DeleteFunc(resp.Topics, c.ignores)...)
			}
		}
		done(found)
	})
	for i, node := range brokers {
		take := func(resp *peer.ChangesResponse) {
			responses[i] = resp
			finished()
		}
		if at := old[node]; i < len(current) && current[i] == at {
			take(&peer.ChangesResponse{Feed: at.Feed, Position: at.Position})
		} else {
			c.ask(node, peer.ChangesRequest{Feed: at.Feed, Position: at.Position, Records: c.Records}, take)
		}
	}
}

func (c *Cursor) ignores(id wire.TopicID) bool { return id < wire.FirstUserTopic && !c.Records }

// ask passes nil after a failure.
func (c *Cursor) ask(node wire.NodeID, req peer.ChangesRequest, done func(*peer.ChangesResponse)) {
	var ended atomic.Bool
	end := func(resp *peer.ChangesResponse) {
		if !ended.Swap(true) {
			done(resp)
		}
	}
	resp, cancel := new(peer.ChangesResponse), c.config.Wheel.At(c.config.Now().Mono+pollTimeout, func() { end(nil) })
	c.config.Net.Call(node, peernet.Service, &req, resp, func(err error) {
		if cancel(); err != nil {
			end(nil)
		} else {
			end(resp)
		}
	})
}

// Await is Poll for a coroutine.
func (c *Cursor) Await(co *task.Coro) Topics {
	found, _ := task.Await(co, func(done func(Topics, error)) { c.Poll(func(t Topics) { done(t, nil) }) })
	return found
}
