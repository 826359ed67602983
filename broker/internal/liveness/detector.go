package liveness

import (
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// TickInterval is how often Tick is to be called.
	TickInterval = 50 * time.Millisecond
	// HeartbeatInterval is how long a broker holds back a heartbeat response.
	HeartbeatInterval = 250 * time.Millisecond

	sessionTicks = int(2 * time.Second / TickInterval)
	stallTicks   = int(10 * time.Second / TickInterval)
	recentTicks  = int(2 * HeartbeatInterval / TickInterval)
	maxRefusals  = 2
)

// A Detector is one voter's view of all brokers. It is safe for concurrent use.
type Detector struct {
	self     wire.NodeID
	metadata *coord.Coord
	peers    peer.Caller

	mu       sync.Mutex
	sessions []*session // ascending by node
}

// A session is the evidence on one registration of a broker.
type session struct {
	node        wire.NodeID
	epoch       int64
	incarnation wire.UUID

	polling  bool
	deciding bool // a command about it is in flight
	heard    bool // the last poll succeeded
	replaced bool // another process responded
	refusals int  // consecutive
	silence  int  // ticks since the last response

	applied wire.Offset
	stalled int           // ticks for which applied has been behind and unchanged
	misses  []wire.NodeID // the brokers that this one, a voter, does not hear
}

// New returns the detector of node self.
func New(self wire.NodeID, metadata *coord.Coord, peers peer.Caller) *Detector {
	return &Detector{self: self, metadata: metadata, peers: peers}
}

// Silent returns the brokers that this voter has not heard for a session timeout.
func (d *Detector) Silent() (nodes []wire.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.sessions {
		if s.silence >= sessionTicks {
			nodes = append(nodes, s.node)
		}
	}
	return nodes
}

// Tick ages the evidence and restarts failed polls. On the controller it also
// fences and unfences brokers.
func (d *Detector) Tick() {
	for _, action := range d.tick() {
		action()
	}
}

// tick returns what to do once the mutex is released.
func (d *Detector) tick() (actions []func()) {
	image, voters := d.metadata.Image(), d.metadata.Voters()
	brokers := image.Brokers()
	if !slices.Contains(voters, d.self) {
		brokers = nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.track(brokers)
	for _, s := range d.sessions {
		s.silence++
		if s.applied < image.Version() {
			s.stalled++
		}
		if !s.polling {
			s.polling = true
			actions = append(actions, func() { d.poll(s, 0) })
		}
	}
	if d.metadata.Controller() != d.self {
		return actions
	}
	for i, s := range d.sessions {
		if cmd := d.verdict(s, brokers[i], voters); cmd != nil && !s.deciding {
			s.deciding = true
			actions = append(actions, func() { d.submit(s, cmd) })
		}
	}
	return actions
}

// track makes sessions parallel to brokers. A new registration starts afresh.
func (d *Detector) track(brokers []*coord.Broker) {
	same := func(s *session, b *coord.Broker) bool { return s.node == b.Node && s.epoch == b.Epoch }
	if slices.EqualFunc(d.sessions, brokers, same) {
		return
	}
	var next []*session
	for _, b := range brokers {
		if i := slices.IndexFunc(d.sessions, func(s *session) bool { return same(s, b) }); i >= 0 {
			next = append(next, d.sessions[i])
		} else {
			next = append(next, &session{node: b.Node, epoch: b.Epoch, incarnation: b.Incarnation, applied: -1})
		}
	}
	d.sessions = next
}

func (d *Detector) verdict(s *session, b *coord.Broker, voters []wire.NodeID) coord.Command {
	reason := d.failure(s, voters)
	switch {
	case b.Epoch == 0:
	case !b.Fenced && reason != "":
		return coord.FenceBroker{Node: b.Node, Epoch: b.Epoch, Reason: reason}
	case b.Fenced && reason == "" && !b.Stopping && s.heard && s.applied >= 0 && s.silence <= recentTicks && s.stalled <= recentTicks:
		return coord.UnfenceBroker{Node: b.Node, Epoch: b.Epoch}
	}
	return nil
}

// failure returns why a broker counts as failed, or "".
func (d *Detector) failure(s *session, voters []wire.NodeID) string {
	switch {
	case s.refusals >= maxRefusals:
		return "it refuses connections"
	case s.replaced:
		return "its process has restarted"
	case s.silence >= sessionTicks && d.witnesses(s.node, voters) > len(voters)/2:
		return "it sends no heartbeats"
	case s.silence >= stallTicks:
		return "the controller cannot reach it"
	case s.stalled >= stallTicks:
		return "it has stopped applying metadata"
	}
	return ""
}

// witnesses counts this voter and the others that recently reported node silent.
func (d *Detector) witnesses(node wire.NodeID, voters []wire.NodeID) int {
	n := 1
	for _, s := range d.sessions {
		if s.node != d.self && s.silence <= recentTicks && slices.Contains(voters, s.node) && slices.Contains(s.misses, node) {
			n++
		}
	}
	return n
}

func (d *Detector) submit(s *session, cmd coord.Command) {
	d.metadata.SubmitHere(cmd, func(coord.Result, error) { // after an error the next tick decides again
		d.mu.Lock()
		defer d.mu.Unlock()
		s.deciding = false
	})
}

func (d *Detector) poll(s *session, wait time.Duration) {
	resp := new(wire.BrokerHeartbeatResponse)
	d.peers.Call(s.node, peer.Heartbeat, &wire.BrokerHeartbeatRequest{WaitMillis: uint32(wait.Milliseconds())}, resp, func(err error) {
		again, down := d.record(s, resp, err)
		if down {
			d.metadata.PeerDown(s.node)
		}
		if err == nil {
			spaces := make([]coord.DirSpace, len(resp.Dirs))
			for i, dir := range resp.Dirs {
				spaces[i] = coord.DirSpace{ID: dir.ID, Free: dir.Free}
			}
			d.metadata.ReportSpace(s.node, spaces)
		}
		if again {
			d.poll(s, HeartbeatInterval)
		}
	})
}

// record notes the outcome of a poll. It returns whether to poll again at once,
// and whether this outcome shows that the process has ended.
func (d *Detector) record(s *session, resp *wire.BrokerHeartbeatResponse, err error) (again, down bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	again = err == nil || s.heard // dial at once when a working connection breaks
	s.heard = err == nil
	if s.refusals++; !errors.Is(err, syscall.ECONNREFUSED) {
		s.refusals = 0
	}
	if err == nil {
		s.silence, s.misses, s.replaced = 0, resp.Silent, resp.Incarnation != s.incarnation
		if resp.Applied != s.applied {
			s.applied, s.stalled = resp.Applied, 0
		}
	}
	s.polling = again && slices.Contains(d.sessions, s)
	return s.polling, s.refusals == maxRefusals
}
