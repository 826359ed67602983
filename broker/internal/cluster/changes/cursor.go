package changes

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// pollTimeout is how long a Cursor waits for a broker.
const pollTimeout = 500 * time.Millisecond

// A Cursor follows the feeds of all brokers for one service.
type Cursor struct {
	config    *Config
	seen      *coord.Image
	positions map[wire.NodeID]brokerapi.ChangesRequest
}

// Topics is the outcome of a poll.
type Topics struct {
	IDs []wire.TopicID // ascending; some may be deleted or not yet known here
	All bool           // any other topic may have changed too
}

// NewCursor returns a cursor whose first poll names every topic.
func (f *Feed) NewCursor() *Cursor { return &Cursor{config: &f.config} }

// Poll finds the topics whose metadata or logs have changed since the last call, which must
// have ended. done runs on any goroutine.
func (c *Cursor) Poll(done func(Topics)) {
	image := c.config.Image()
	var found Topics
	for before, after := range image.TopicChanges(c.seen) {
		found.IDs = append(found.IDs, cmp.Or(after, before).ID)
	}
	c.seen = image
	brokers := slices.DeleteFunc(image.Brokers(), func(b *coord.Broker) bool { return b.Fenced || b.Witness() && image.Load(b.Node).Replicas == 0 })
	if image.Level() < feature.ChangeFeed || len(brokers) == 0 {
		done(Topics{found.IDs, true})
		return
	}
	old, responses := c.positions, make([]*brokerapi.ChangesResponse, len(brokers))
	finished := work.Countdown(len(brokers), func() {
		c.positions = make(map[wire.NodeID]brokerapi.ChangesRequest, len(brokers))
		for i, resp := range responses {
			if node := brokers[i].Node; resp == nil {
				c.positions[node], found.All = old[node], true
			} else {
				c.positions[node] = brokerapi.ChangesRequest{Feed: resp.Feed, Position: resp.Position}
				found.IDs = append(found.IDs, resp.Topics...)
			}
		}
		slices.Sort(found.IDs)
		done(Topics{slices.Compact(found.IDs), found.All})
	})
	for i, b := range brokers {
		c.ask(b.Node, old[b.Node], func(resp *brokerapi.ChangesResponse) {
			responses[i] = resp
			finished()
		})
	}
}

// ask passes nil after a failure.
func (c *Cursor) ask(node wire.NodeID, req brokerapi.ChangesRequest, done func(*brokerapi.ChangesResponse)) {
	var ended atomic.Bool
	end := func(resp *brokerapi.ChangesResponse) {
		if !ended.Swap(true) {
			done(resp)
		}
	}
	resp, cancel := new(brokerapi.ChangesResponse), c.config.Wheel.At(c.config.Now().Mono+pollTimeout, func() { end(nil) })
	c.config.Net.Call(node, peer.Service, &req, resp, func(err error) {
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
