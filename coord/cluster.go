package coord

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// A Cluster says how a Coord reaches the other nodes with which it keeps the
// metadata. Its functions do not block, First aside.
type Cluster struct {
	// Transport sends what Raft says to others; what they say goes to Deliver.
	Transport raft.Transport
	// First is called in Open if this node holds nothing of any metadata. It
	// returns the first members of a new cluster, which the one node that
	// founds it is told; no voters: the node waits until a leader brings it
	// what it is to hold.
	First func() (raft.Members, error)
	// Forward hands a command on to the node that leads, which gives it to
	// SubmitHere. done is called once, by any goroutine.
	Forward func(to wire.NodeID, command []byte, done func(Result, error))
	// Pull hands a request to another node's ServePull. done is called once, by
	// any goroutine, and does not keep the response. Without Pull, only Raft
	// members receive the metadata.
	Pull func(to wire.NodeID, request []byte, done func(response []byte, err error))
	// Seeds are nodes to pull from besides the voters known from the log.
	Seeds []wire.NodeID
}

// remote is what other goroutines share with the loop.
type remote struct {
	status    atomic.Pointer[raft.Status]
	confirmer confirmer

	mu       sync.Mutex
	posted   []func() // one for each call in flight, which bounds it
	closed   bool
	suspects []wire.NodeID
	space    map[wire.NodeID][]DirSpace
}

// post has the loop call f, unless the Coord is closed.
func (c *Coord) post(f func()) bool {
	c.remote.mu.Lock()
	defer c.remote.mu.Unlock()
	if !c.remote.closed {
		c.remote.posted = append(c.remote.posted, f)
		c.loop.driver.Wake()
	}
	return !c.remote.closed
}

// runPosted calls what was posted; after the last time nothing more can be.
func (c *Coord) runPosted(last bool) (worked bool) {
	c.remote.mu.Lock()
	posted := c.remote.posted
	c.remote.posted, c.remote.closed = nil, last
	c.remote.mu.Unlock()
	for _, f := range posted {
		f()
	}
	return len(posted) > 0
}

// ReportSpace notes which directories of a broker take new partitions, for when
// this node places replicas.
func (c *Coord) ReportSpace(node wire.NodeID, dirs []DirSpace) {
	c.remote.mu.Lock()
	defer c.remote.mu.Unlock()
	if c.Image().Broker(node) != nil {
		c.remote.space[node] = slices.Clone(dirs)
	}
}

func (c *Coord) reportedSpace(node wire.NodeID) ([]DirSpace, bool) {
	c.remote.mu.Lock()
	defer c.remote.mu.Unlock()
	dirs, ok := c.remote.space[node]
	return dirs, ok
}

// Tick advances Raft's clock. Run calls it; a caller of Turn does so every
// TickInterval.
func (c *Coord) Tick() {
	c.ticks.Add(1)
	c.loop.driver.Tick()
}

// PeerDown says that a node's process is gone. If it was the controller, the
// election of the next one starts at once.
func (c *Coord) PeerDown(node wire.NodeID) { c.loop.driver.PeerDown(raft.NodeID(node)) }

// Resign offers the role of controller to another voter, if this node has it.
func (c *Coord) Resign() { c.loop.driver.Transfer(raft.Peer{}, func(raft.Index, error) {}) }

// ResignTo is Resign with a chosen successor. It does nothing unless node is another voter.
func (c *Coord) ResignTo(node wire.NodeID) {
	for _, voter := range c.Status().Members.Voters {
		if wire.NodeID(voter.ID) == node {
			c.loop.driver.Transfer(voter, func(raft.Index, error) {})
		}
	}
}

// Controller returns the node that leads the metadata, or wire.NoNode.
func (c *Coord) Controller() wire.NodeID {
	if leader := c.Status().Leader; leader != (raft.Peer{}) {
		return wire.NodeID(leader.ID)
	}
	return wire.NoNode
}

// Voters returns the nodes that vote on the metadata. During a change these are
// the new and the outgoing ones.
func (c *Coord) Voters() []wire.NodeID {
	m := c.Status().Members
	return with(nodesOf(m.Voters), nodesOf(m.Outgoing)...)
}

// Deliver hands in a message of another node; if too much waits it is lost.
func (c *Coord) Deliver(m raft.Message) { c.loop.driver.Deliver(m) }

// Status returns where this node stood after the last turn.
func (c *Coord) Status() raft.Status { return *c.remote.status.Load() }

// report makes Status the newest.
func (c *Coord) report() {
	s := c.loop.driver.Status()
	c.remote.status.Store(&s)
}

// Fresh reports whether the node holds nothing of any metadata.
func (c *Coord) Fresh() bool {
	s := c.Status()
	return s.Last == 0 && s.Snapshot == 0
}

// SubmitHere is Submit for a command that another node handed on: it is refused
// with NOT_LEADER if this node does not lead.
func (c *Coord) SubmitHere(cmd Command, done func(Result, error)) {
	c.push(task{cmd: cmd, done: done, here: true})
}

// handsOver reports whether another node is still to take over leadership from
// this one, which stops. It is not waited for longer than Raft tries.
func (c *Coord) handsOver() bool {
	s := c.loop.driver.Status()
	if c.o.Cluster == nil || !s.Leads {
		return false
	}
	if !c.loop.leaves {
		c.loop.leaves = true
		c.Resign()
		return true // the next turn begins it, or not
	}
	return s.Successor != raft.Peer{}
}

// A forwarded is a command that was sent to the controller.
type forwarded struct {
	answer
	queue   *queue
	to      raft.Peer
	decided bool  // the answer is filled in
	expires int64 // tick; 0 while the controller is unchanged and has not answered
}

const (
	// deposedTicks is how long the response of a former controller is awaited.
	// One that hangs would otherwise delay the retry until the call times out.
	deposedTicks = 2
	// replayTicks is how long the image may take to show a decided command.
	replayTicks = 200
)

// forward sends a command to the controller.
func (c *Coord) forward(s raft.Status, q *queue, t task) {
	cmd := t.cmd
	if _, one := cmd.(nextProducer); one {
		cmd = AllocateProducers{Count: 1}
	}
	f := &forwarded{answer: answer{done: t.done}, queue: q, to: s.Leader}
	q.forwarded++
	c.loop.forwarded = append(c.loop.forwarded, f)
	c.o.Cluster.Forward(wire.NodeID(s.Leader.ID), AppendCommand(nil, cmd), func(r Result, err error) {
		c.post(func() { f.result, f.err, f.decided, f.expires = r, err, true, c.ticks.Load()+replayTicks })
	})
}

// answerForwarded answers the forwarded commands that failed or that the image
// shows, and times out the overdue ones, or all others if the Coord closes.
func (c *Coord) answerForwarded(closing bool) {
	now, leader := c.ticks.Load(), c.loop.driver.Status().Leader
	c.loop.forwarded = slices.DeleteFunc(c.loop.forwarded, func(f *forwarded) bool {
		if f.expires == 0 && leader != f.to && leader != (raft.Peer{}) {
			f.expires = now + deposedTicks
		}
		switch {
		case f.decided && (f.err != nil || f.result.Offset <= c.Image().version):
			f.done(f.result, f.err)
		case closing || f.expires != 0 && now >= f.expires:
			f.done(Result{}, wire.Errorf(wire.CodeTimeout, "lost contact with the controller, node %d; the change may yet take effect", f.to.ID))
		default:
			return false
		}
		f.queue.forwarded--
		return true
	})
}

// closeRemote answers all that waits for other nodes. The driver is closed.
func (c *Coord) closeRemote() {
	c.runPosted(true)
	c.answerForwarded(true)
	c.servePulls()
}
