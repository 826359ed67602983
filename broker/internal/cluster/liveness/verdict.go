package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// redialTicks is how long a probe waits for a response before it dials again.
	redialTicks = int(2 * time.Second / TickInterval)
	stallTicks  = int(10 * time.Second / TickInterval)
	recentTicks = int(2 * HeartbeatInterval / TickInterval)
	// settleTicks lets the reports of all brokers arrive, and those on a fault that
	// has just ended be withdrawn.
	settleTicks = int(3 * HeartbeatInterval / TickInterval)
	// staleTicks is longer than an election of the controller.
	staleTicks  = int(1500 * time.Millisecond / TickInterval)
	maxRefusals = 2
)

// A view is one broker's evidence on the cluster. It does no I/O.
type view struct {
	self, controller wire.NodeID
	voters           []wire.NodeID
	timeout          int         // ticks without a heartbeat after which a broker is silent
	version          wire.Offset // of this broker's metadata
	sessions         []*session  // ascending by node; this broker has one too

	unwritable    []wire.UUID // see Detector.Observe
	silentLeaders []wire.NodeID
	side          side
	undecided     undecided

	calm      int // ticks for which this broker has had no doubts
	adrift    int // ticks for which this broker may have missed metadata
	outranked int // ticks for which another voter has had better links
	grace     int // ticks for which broken links still count as this broker's own fault

	comparesDelays bool // the feature level says that all brokers measure them
	keepSlow       bool // see Options
	meters         meters
	trial          trial
	ticks          int
	hindered       int // ticks for which this broker has been a slow controller, or one with a hung disk
}

func (v *view) session(node wire.NodeID) *session {
	if i, ok := slices.BinarySearchFunc(v.sessions, node, func(s *session, n wire.NodeID) int { return cmp.Compare(s.Node, n) }); ok {
		return v.sessions[i]
	}
	return nil
}

// tick takes in the metadata and ages the evidence. A new registration starts afresh.
func (v *view) tick(brokers []*coord.Broker, version wire.Offset) {
	if !slices.EqualFunc(v.sessions, brokers, func(s *session, b *coord.Broker) bool { return s.Broker == b }) {
		var next []*session
		for _, b := range brokers {
			s := v.session(b.Node)
			if s == nil || s.Epoch != b.Epoch {
				s = newSession(b, v.timeout)
			}
			s.Broker, next = b, append(next, s)
		}
		v.sessions = next
	}
	for _, s := range v.sessions {
		count(&s.heartbeat.silence, !s.resting)
		count(&s.replicaPort.silence, s.Node != v.self && !s.portRests() && s.Addr(coord.ListenerReplica) != "")
		if !s.resting && s.report.Applied < version {
			s.stalled++
		}
		count(&s.deaf, s.recent() && s.Node != v.self && s.misses(v.self))
		v.ageLinks(s)
		v.ageClientPorts(s)
	}
	count(&v.adrift, !v.hearsController() || version == v.version && v.behind())
	count(&v.outranked, v.controller == v.self && v.betterVoter() != wire.NoNode)
	v.grace = max(v.grace-1, 0)
	if v.countSessions(func(s *session) bool { return !s.Fenced && s.cut() }) > 1 {
		v.grace = redialTicks // links return one by one, as each is dialled again
	}
	v.version = version
}

func (v *view) hearsController() bool {
	s := v.session(v.controller)
	return v.controller != wire.NoNode && (s == nil || !s.silent())
}

// behind reports whether another broker has newer metadata. Nothing else reveals
// that this one's metadata loop waits for a full or hung disk.
func (v *view) behind() bool {
	return slices.ContainsFunc(v.sessions, func(s *session) bool { return s.recent() && s.report.Applied > v.version })
}

func (v *view) stale() bool { return v.adrift >= staleTicks || v.metadataHung() && v.behind() }

// pollWait returns how long s may hold back its next response. While a broker is about to
// be silent, the controller needs the other voters' reports on it at once.
func (v *view) pollWait(s *session) time.Duration {
	suspect := func(other *session) bool { return !other.Fenced && other.heartbeat.silence > v.timeout-recentTicks }
	if v.controller == v.self && v.votes(s) && slices.ContainsFunc(v.sessions, suspect) {
		return TickInterval
	}
	return usualWait
}

func (v *view) report(resp *peer.BrokerHeartbeatResponse) {
	resp.Unwritable = v.unwritable
	resp.DiskWaitMicros, resp.Stalls = micros(v.meters.diskWait), v.meters.stalls
	for _, s := range v.sessions {
		if s.silent() {
			resp.Silent = append(resp.Silent, s.Node)
		}
		if s.replicaPort.silent() || slices.Contains(v.silentLeaders, s.Node) {
			resp.NoReplicaPort = append(resp.NoReplicaPort, s.Node)
		}
		if slices.ContainsFunc(s.clientPorts, func(p *clientPort) bool { return p.blocked }) {
			resp.NoClientPort = append(resp.NoClientPort, s.Node)
		}
	}
}

// A verdict is a command about a broker. Its submitter clears on.deciding afterwards.
type verdict struct {
	on      *session
	command coord.Command
}

// decide follows each tick. Only the controller has verdicts.
func (v *view) decide(r roles) (verdicts []verdict, resign bool) {
	if v.controller != v.self {
		return nil, false
	}
	if v.hindered%resignTicks == 1 && v.successor() != wire.NoNode && !mem.Mutant("slow controller stays") {
		return nil, true // before any command, on which a hung disk would block the handover
	}
	blamed := v.blameSides(v.brokenLinks(r), r)
	for _, s := range v.sessions {
		command := v.fencing(s)
		if demotion := v.demotion(s, blamed[s.Node], r.Demotion(s.Node)); command == nil {
			command = demotion
		}
		if command != nil && s.Epoch != 0 && !s.deciding {
			s.deciding, verdicts = true, append(verdicts, verdict{s, command})
		}
	}
	// A restarted voter looks better until it has noticed a dead broker.
	return verdicts, v.outranked > 0 && v.outranked%(v.timeout+3*redialTicks/2) == 0
}

// fencing returns the command that fences or unfences a broker, or nil.
func (v *view) fencing(s *session) coord.Command {
	reason := v.failure(s)
	switch {
	case !s.Fenced && reason != "":
		return coord.FenceBroker{Node: s.Node, Epoch: s.Epoch, Reason: reason}
	case s.Fenced && reason == "" && !s.Stopping && s.recent() && s.deaf == 0 && s.report.Applied >= 0 && s.stalled <= recentTicks:
		return coord.UnfenceBroker{Node: s.Node, Epoch: s.Epoch}
	}
	return nil
}

// failure returns why a broker counts as failed, with the evidence in parentheses, or "".
func (v *view) failure(s *session) string {
	switch {
	case s.refusals >= maxRefusals:
		return fmt.Sprintf("it refuses connections (%d dials in a row)", s.refusals)
	case s.report.Incarnation != s.Incarnation:
		return fmt.Sprintf("its process has restarted (incarnation %v responds, not %v)", s.report.Incarnation, s.Incarnation)
	case s.silent() && v.witnesses(s.Node) > len(v.voters)/2:
		return fmt.Sprintf("it sends no heartbeats (none for %v; %d of %d voters agree)",
			elapsed(s.heartbeat.silence), v.witnesses(s.Node), len(v.voters))
	case s.silent() && s.heartbeat.silence-v.timeout >= v.patience():
		return fmt.Sprintf("the controller cannot reach it (node %d has had no heartbeat for %v)", v.self, elapsed(s.heartbeat.silence))
	case s.deaf > 0 && s.deaf >= v.patience():
		return fmt.Sprintf("it cannot reach the controller (no heartbeat from node %d for %v)", v.self, elapsed(v.timeout+s.deaf))
	case s.stalled >= stallTicks:
		return fmt.Sprintf("it has stopped applying metadata (at entry %d of %d for %v)", s.report.Applied, v.version, elapsed(s.stalled))
	}
	return ""
}

// cut reports whether the link between this broker and s is broken in either direction.
func (s *session) cut() bool { return s.silent() || s.deaf > 0 }

// patience returns how many ticks a broken link to the controller is tolerated. With
// several, the fault is probably the controller's, which then has time to resign.
func (v *view) patience() int {
	if v.grace > 0 {
		return stallTicks - redialTicks
	}
	return 2 * settleTicks // fencing costs more than a demotion
}

// witnesses counts this voter and the others that recently reported node silent.
func (v *view) witnesses(node wire.NodeID) int {
	return 1 + v.countSessions(func(s *session) bool { return s.Node != v.self && v.votes(s) && s.recent() && s.misses(node) })
}

func (v *view) votes(s *session) bool { return slices.Contains(v.voters, s.Node) }

func (v *view) countSessions(match func(*session) bool) (n int) {
	for _, s := range v.sessions {
		if match(s) {
			n++
		}
	}
	return n
}

// betterVoter returns the voter in contact with the most brokers, or wire.NoNode if none
// beats this one. Under that controller they would be demoted at worst, and not fenced.
func (v *view) betterVoter() wire.NodeID {
	best, fewest := wire.NoNode, v.countSessions((*session).cut)
	for _, voter := range v.sessions {
		if fewest == 0 || voter.Node == v.self || !v.votes(voter) || !voter.serving() || voter.cut() || voter.stalled > recentTicks || len(voter.report.Stalls) > 0 {
			continue
		}
		if n := v.countSessions(voter.lacksLink); n < fewest {
			best, fewest = voter.Node, n
		}
	}
	return best
}
