package liveness

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// TickInterval is how often Tick is to be called.
	TickInterval = 50 * time.Millisecond
	// HeartbeatInterval is how long a broker holds back a heartbeat response.
	HeartbeatInterval = 250 * time.Millisecond
	// usualWait is what a poll asks for. Hold extends it to the next tick.
	usualWait = HeartbeatInterval - TickInterval
	// MinTimeout is the default and least silence after which a broker counts as failed.
	MinTimeout = time.Second
	// MaxTimeout keeps that silence well below the limit on unapplied metadata.
	MaxTimeout = 5 * time.Second
)

// A Detector is one broker's watch on all brokers. It is safe for concurrent use.
type Detector struct {
	metadata *coord.Coord
	peers    *peernet.Network
	dial     peernet.Prober
	clock    *clustertime.Clock
	stale    atomic.Bool
	judges   atomic.Bool // view.judges at the last tick

	mu   sync.Mutex
	view view
}

// Options are a detector's settings.
type Options struct {
	Timeout  time.Duration // the silence after which a broker counts as failed
	KeepSlow bool          // a slow broker is reported, but demoted only once it is drained
}

// New returns the detector of node self. If dial is nil, it checks no client ports.
// Its heartbeats also carry the readings of clock.
func New(self wire.NodeID, o Options, metadata *coord.Coord, peers *peernet.Network, dial peernet.Prober,
	clock *clustertime.Clock) *Detector {
	v := view{self: self, timeout: int(max(o.Timeout, MinTimeout) / TickInterval), keepSlow: o.KeepSlow}
	return &Detector{metadata: metadata, peers: peers, dial: dial, clock: clock, view: v}
}

// Stale reports whether this broker has lost contact with the controller, or stopped
// receiving metadata that others have.
func (d *Detector) Stale() bool { return d.stale.Load() }

// Observe replaces this broker's full or stalled directories, and the leaders that do
// not respond to its fetches. It keeps the slices.
func (d *Detector) Observe(unwritable []wire.UUID, silentLeaders []wire.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view.unwritable, d.view.silentLeaders = unwritable, silentLeaders
}

// Report adds to a heartbeat response this broker's time, and what it cannot reach or write.
func (d *Detector) Report(resp *peer.BrokerHeartbeatResponse) {
	resp.Clock = d.clock.Reading()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view.report(resp)
}

// Tick ages the evidence and restarts failed polls. On the controller it also
// submits the verdicts.
func (d *Detector) Tick() {
	for _, action := range d.tick() {
		action()
	}
}

// tick returns what to do once the mutex is released.
func (d *Detector) tick() (actions []func()) {
	image, v := d.metadata.Image(), &d.view
	d.mu.Lock()
	defer d.mu.Unlock()
	v.controller, v.voters = d.metadata.Controller(), d.metadata.Voters()
	v.tick(image.Brokers(), image.Version())
	v.comparesDelays = len(v.sessions) > 1
	v.judgeSpeeds(image, v.meters.tick(d.clock.Now().Mono))
	v.ageRest(image)
	d.judges.Store(v.judges())
	d.stale.Store(v.stale())
	actions = d.appendTrial(actions)
	for _, s := range v.sessions {
		actions = d.appendPolls(actions, s)
	}
	v.noteSide(image)
	commands, resign := v.decide(image)
	d.metadata.ReportSuspects(v.ageSuspects(image))
	for _, c := range commands {
		actions = append(actions, func() { d.submit(c) })
	}
	if resign {
		successor := v.successor()
		actions = append(actions, func() { d.metadata.ResignTo(successor) })
	}
	return actions
}

// appendPolls adds the checks of a broker that are due.
func (d *Detector) appendPolls(actions []func(), s *session) []func() {
	node, v := s.Node, &d.view
	if !s.heartbeat.busy && !s.resting {
		s.heartbeat.busy = true
		actions = append(actions, func() { d.poll(s, node, 0) })
	}
	if node == v.self {
		return actions
	}
	if s.heartbeat.silence == v.timeout { // or its calls would wait out their long timeout
		actions = append(actions, func() { d.peers.Reset(node, peernet.Service) })
	}
	if !s.replicaPort.busy && !s.portRests() && s.Addr(coord.ListenerReplica) != "" {
		s.replicaPort.busy = true
		actions = append(actions, func() { d.pollReplicaPort(s, node) })
	}
	if d.dial == nil || !slices.Contains(v.voters, v.self) || !s.Active() {
		s.clientPorts = nil
		return actions
	}
	s.trackClientPorts()
	for _, p := range s.clientPorts {
		if !p.busy && p.pause <= 0 {
			p.busy, p.pause = true, clientDialTicks
			actions = append(actions, func() { d.dialClientPort(p) })
		}
	}
	return actions
}

func (d *Detector) submit(c verdict) {
	d.metadata.SubmitHere(c.command, func(coord.Result, error) { // after an error the next tick decides again
		d.mu.Lock()
		defer d.mu.Unlock()
		c.on.deciding = false
	})
}

func heartbeat(wait time.Duration) *peer.BrokerHeartbeatRequest {
	return &peer.BrokerHeartbeatRequest{WaitMillis: uint32(wait.Milliseconds())}
}

// Hold returns how long to hold back the response to a poll that asked for wait. Unless it is
// urgent, it leaves on a tick, when the broker is awake anyway. It is never earlier than asked,
// within HeartbeatInterval, since the poller derives the age of a clock reading from that.
func Hold(wait, now time.Duration) time.Duration {
	if wait >= usualWait {
		wait += TickInterval - (now+wait)%TickInterval
	}
	return min(wait, HeartbeatInterval)
}

func (d *Detector) poll(s *session, node wire.NodeID, wait time.Duration) {
	resp := new(peer.BrokerHeartbeatResponse)
	req, sent := heartbeat(wait), d.clock.Now().Mono
	req.Delays = d.judges.Load()
	d.peers.Call(node, peernet.Heartbeat, req, resp, func(err error) {
		took := d.clock.Now().Mono - sent
		if err == nil && node != d.view.self {
			d.clock.Observe(node, resp.Clock, took-wait)
		}
		d.mu.Lock()
		if err == nil && d.view.comparesDelays {
			roundTrip := max(took-duration(resp.HeldMicros), 1)
			s.roundTrip.add(roundTrip)
			s.distance.add(roundTrip)
		}
		s.heartbeat.busy = s.record(resp, err) && d.view.session(node) == s
		if err == nil && d.view.session(node) == s && resp.Incarnation == s.Incarnation {
			d.metadata.ReportHeartbeat(node)
		}
		again, down := s.heartbeat.busy, s.refusals == maxRefusals && slices.Contains(d.view.voters, d.view.self)
		wait := d.view.pollWait(s)
		d.mu.Unlock()
		if down {
			d.metadata.PeerDown(node)
		}
		if err == nil {
			spaces := make([]coord.DirSpace, len(resp.Dirs))
			for i, dir := range resp.Dirs {
				spaces[i] = coord.DirSpace{ID: dir.ID, Free: dir.Free, Total: dir.Total}
			}
			d.metadata.ReportSpace(node, spaces)
		}
		if again {
			d.poll(s, node, wait)
		}
	})
}

func (d *Detector) pollReplicaPort(s *session, node wire.NodeID) {
	d.peers.Call(node, peernet.ReplicaProbe, heartbeat(usualWait), new(peer.BrokerHeartbeatResponse), func(err error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		s.replicaPort.finish(err)
	})
}

func (d *Detector) dialClientPort(p *clientPort) {
	d.dial(p.Addr, func(err error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		p.record(err)
	})
}
