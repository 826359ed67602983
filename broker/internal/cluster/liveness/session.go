package liveness

import (
	"errors"
	"slices"
	"syscall"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A session is the evidence on one registration of a broker. Durations are in ticks.
type session struct {
	*coord.Broker // as of the last tick

	timeout     int // see view.timeout
	heartbeat   probe
	replicaPort probe // unused without a replica listener
	clientPorts []*clientPort

	inUse    bool // the link carried records or a late request at the last measurement
	unneeded int  // for which nothing has depended on the link
	resting  bool // no heartbeat is outstanding or due, and the evidence does not age

	refusals int                          // consecutive
	report   peer.BrokerHeartbeatResponse // the last one
	stalled  int                          // for which report.Applied has been behind and unchanged

	deaf      int                 // for which it has reported that it does not hear this broker
	broken    map[wire.NodeID]int // for which it has reported a live broker as unreachable
	recovered int                 // for which it has had fewer faults than its demotion names
	deciding  bool                // a command about it is in flight

	roundTrip series // of its heartbeats
	copying   series // how long this broker's records wait for it
	distance  distance
	slow      slowness
}

// A probe is a repeated check of one port.
type probe struct {
	busy    bool
	open    bool // the last check succeeded
	silence int  // ticks since the last success
}

func (p *probe) finish(err error) {
	if p.busy, p.open = false, err == nil; p.open {
		p.silence = 0
	}
}

func (p *probe) silent() bool { return p.silence >= redialTicks }

func newSession(b *coord.Broker, timeout int) *session {
	return &session{Broker: b, timeout: timeout, report: peer.BrokerHeartbeatResponse{Incarnation: b.Incarnation, Applied: -1}}
}

// silent reports whether the broker's heartbeats have stopped.
func (s *session) silent() bool { return s.heartbeat.silence >= s.timeout }

// recent reports whether the broker's report describes the present.
func (s *session) recent() bool {
	return !s.resting && s.heartbeat.open && s.heartbeat.silence <= recentTicks
}

// serving reports whether the broker is in service and in contact with this one.
func (s *session) serving() bool { return s.Active() && s.recent() }

// misses reports whether the broker does not hear node.
func (s *session) misses(node wire.NodeID) bool { return slices.Contains(s.report.Silent, node) }

// lacksLink reports whether either of the two brokers does not hear the other.
func (s *session) lacksLink(other *session) bool {
	return s.misses(other.Node) || other.recent() && other.misses(s.Node)
}

// record notes the outcome of a heartbeat. It returns whether to poll again at once.
func (s *session) record(resp *peer.BrokerHeartbeatResponse, err error) (again bool) {
	again = s.heartbeat.open // dial at once when a working connection breaks
	s.heartbeat.finish(err)
	if s.refusals++; !errors.Is(err, syscall.ECONNREFUSED) {
		s.refusals = 0
	}
	if err == nil {
		if resp.Applied != s.report.Applied {
			s.stalled = 0
		}
		s.report = *resp
		again = !s.maybeRest()
	}
	return again
}

// count adds one to a duration while a condition holds, and otherwise resets it.
func count(ticks *int, holds bool) {
	if *ticks++; !holds {
		*ticks = 0
	}
}
