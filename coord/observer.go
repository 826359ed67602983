package coord

import (
	"bytes"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// A node that is not a Raft member is an observer: it pulls committed entries
// from a voter into its own metadata log. That covers brokers without a vote,
// joining nodes and voters whose disk was wiped.

const (
	// holdTicks is how long a voter holds a pull that has nothing to return. It
	// is below the election timeout, after which an observer forgets the leader.
	holdTicks = 5
	// pullTicks is how long an observer waits before it asks another voter.
	pullTicks = 20
)

// A puller is the observer's side.
type puller struct {
	source   int    // picks the voter; advances after a failure
	sequence uint64 // of the newest pull
	waiting  bool   // for its response
	next     int64  // the tick at which to pull again
}

// A heldPull is an observer's request on a voter.
type heldPull struct {
	request raft.Message
	until   int64 // tick
	done    func([]byte, error)
}

// ServePull answers another node's Cluster.Pull. done is called once, by any
// goroutine, and owns the response.
func (c *Coord) ServePull(request []byte, done func([]byte, error)) {
	m, err := raft.DecodeMessage(bytes.Clone(request))
	if err != nil {
		done(nil, invalid("metadata pull: %v", err))
		return
	}
	p := heldPull{m, c.ticks.Load() + holdTicks, done}
	if c.pulls.Add(1) > 2*MaxBrokers || !c.post(func() { c.loop.held = append(c.loop.held, p) }) {
		c.pulls.Add(-1)
		done(nil, wire.Errorf(wire.CodeBusy, "node %d cannot serve metadata now", c.o.Node))
	}
}

// servePulls answers the pulls that have news or have been held long enough.
func (c *Coord) servePulls() {
	now := c.ticks.Load()
	c.loop.held = slices.DeleteFunc(c.loop.held, func(p heldPull) bool {
		m, news, err := c.loop.driver.ServeObserver(&p.request)
		switch {
		case err != nil:
			p.done(nil, wire.Errorf(wire.CodeNotLeader, "node %d cannot serve metadata: %v", c.o.Node, err))
		case news || now >= p.until:
			p.done(raft.AppendMessage(nil, &m), nil)
		default:
			return false
		}
		c.pulls.Add(-1)
		return true
	})
}

// maybePull keeps one pull in flight while this node may be an observer.
func (c *Coord) maybePull() {
	p, now := &c.loop.puller, c.ticks.Load()
	if c.o.Cluster == nil || c.o.Cluster.Pull == nil || now < p.next || c.stops.Load() {
		return
	}
	request, ok := c.loop.driver.ObserverRequest()
	if !ok {
		return
	}
	sources := c.pullSources()
	if len(sources) == 0 {
		return
	}
	if p.waiting {
		p.source++
	}
	p.sequence++
	p.waiting, p.next = true, now+pullTicks
	sequence := p.sequence
	c.o.Cluster.Pull(sources[(int(c.o.Node)+p.source)%len(sources)], raft.AppendMessage(nil, &request), func(response []byte, err error) {
		var m raft.Message
		if err == nil {
			m, err = raft.DecodeMessage(bytes.Clone(response))
		}
		c.post(func() { c.pulled(sequence, m, err) })
	})
}

// pullSources returns the nodes to ask: the voters, the seeds, and a few other
// brokers in case all of those were replaced while this node was down.
func (c *Coord) pullSources() []wire.NodeID {
	sources := with(c.Voters(), c.o.Cluster.Seeds...)
	if brokers := c.Image().brokers; c.Controller() == wire.NoNode && cow.Len(brokers) > 0 {
		round := c.loop.puller.source / (len(sources) + 1)
		sources = with(sources, c.Image().Brokers()[round%cow.Len(brokers)].Node)
	}
	return without(sources, c.o.Node)
}

func (c *Coord) pulled(sequence uint64, m raft.Message, err error) {
	if err == nil {
		c.loop.driver.Observe(m)
	}
	if p := &c.loop.puller; sequence == p.sequence {
		p.waiting, p.next = false, 0
		if err != nil {
			p.source++
			p.next = c.ticks.Load() + 1
		}
	}
}
