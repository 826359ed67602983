package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// A delay is far longer than its peers' at slowFactor times theirs, if it is at least minDelay.
	slowFactor = 4
	minDelay   = 30 * time.Millisecond
	// minPause is higher, because a process that is merely busy runs its timers late too.
	minPause = 75 * time.Millisecond
	// These many round trips of a link's distance are no delay.
	heartbeatRoundTrips, copyRoundTrips = 2, 4
)

// A symptom is a delay of one broker, and the same delay among its peers.
type symptom struct {
	what          string
	delay, others time.Duration
	// These say that the bytes which the broker sends, or receives, could explain it.
	bySending, byReceiving bool
	// onBrokenLink says that it was measured on one link that carries heartbeats in neither direction.
	onBrokenLink bool
}

func (y symptom) marked() bool {
	return y.delay > 0 && (y.others > 0 && y.delay >= slowFactor*y.others || mem.Mutant("delays not compared"))
}

func (y symptom) String() string {
	return fmt.Sprintf("%s %v, against %v for its peers", y.what, y.delay.Round(time.Millisecond), y.others.Round(100*time.Microsecond))
}

// A comparison sets one broker's delays against those among its peers. The peers count with
// their peaks, so that a load which reaches one broker a little sooner does not single it out.
type comparison struct {
	suspect *session
	peers   []*session
	level   func(wire.Delay) time.Duration // of the suspect: steady or peak
}

// symptoms returns the ways in which the suspect is far slower, the most specific first.
func (c comparison) symptoms() (found []symptom) {
	for _, y := range [...]symptom{c.process(), c.disk(), c.link(), c.asLeader(), c.asFollower()} {
		if y.marked() {
			found = append(found, y)
		}
	}
	return found
}

func (c comparison) process() symptom {
	y := symptom{what: "its process keeps pausing for", delay: c.level(c.suspect.delays().Pause)}
	if y.delay < minPause {
		return symptom{}
	}
	var pauses []time.Duration
	for _, p := range c.peers {
		pauses = append(pauses, peak(p.delays().Pause))
	}
	y.others = median(pauses)
	y.bySending = len(c.peers) > 1 // a leader's load moves with its partitions; a trial needs two peers
	return y
}

// disk compares with the slowest peer, since a hot partition loads only a few disks. Load is
// no excuse: replicas stay where they are, so a demotion adds no write to another disk.
func (c comparison) disk() symptom {
	y := symptom{what: "its flushes take", delay: c.level(c.suspect.delays().Flush)}
	if y.delay < minDelay {
		return symptom{}
	}
	for _, p := range c.peers {
		y.others = max(y.others, peak(p.delays().Flush))
	}
	return y
}

// link needs most of the suspect's links to be slow, as measured from either end.
func (c comparison) link() symptom {
	var slow []time.Duration
	for _, p := range c.peers {
		in, out := p.delayTo(c.suspect), c.suspect.delayTo(p)
		if d := max(c.beyond(in.RoundTrip, in, heartbeatRoundTrips), c.beyond(out.RoundTrip, out, heartbeatRoundTrips)); d > 0 {
			slow = append(slow, d)
		}
	}
	if 2*len(slow) <= len(c.peers) {
		return symptom{}
	}
	others := median(c.amongPeers(c.peers, func(l wire.PeerDelay) wire.Delay { return l.RoundTrip }))
	return symptom{what: "a round trip to it takes", delay: slices.Min(slow), others: others, bySending: true, byReceiving: true}
}

// asLeader needs all of at least two followers to be late, through no fault of their own.
func (c comparison) asLeader() symptom {
	y := symptom{what: "its records reach every follower only after", bySending: true}
	var slow []time.Duration
	for _, p := range c.peers {
		l := c.suspect.delayTo(p)
		if peak(l.Copy) == 0 {
			continue
		}
		d := c.beyond(l.Copy, l, copyRoundTrips)
		if d == 0 {
			return symptom{}
		}
		slow, y.others = append(slow, d), max(y.others, p.ownDelay())
	}
	if len(slow) < 2 || mem.Mutant("slow leader overlooked") {
		return symptom{}
	}
	y.delay = slices.Min(slow)
	links := c.amongPeers(c.peers, func(l wire.PeerDelay) wire.Delay { return l.RoundTrip })
	y.others = max(y.others, median(links), median(c.amongPeers(c.peers, copyDelay)))
	return y
}

// asFollower compares the suspect with the other followers of each leader. If those are late
// too, that leader may be the cause, and most leaders must agree.
func (c comparison) asFollower() (found symptom) {
	leaders, agree := 0, 0
	for i, p := range c.peers {
		l := p.delayTo(c.suspect)
		if peak(l.Copy) > 0 {
			leaders++
		}
		y := symptom{delay: c.beyond(l.Copy, l, copyRoundTrips), byReceiving: true}
		if y.delay == 0 {
			continue
		}
		others := c.amongPeers(c.peers[i:i+1], copyDelay)
		if len(others) == 0 {
			continue
		}
		y.others = max(slices.Max(others), peak(p.delays().Flush))
		if !y.marked() {
			continue
		}
		y.what = fmt.Sprintf("records of node %d reach it after", p.Node)
		y.onBrokenLink = p.misses(c.suspect.Node) && c.suspect.misses(p.Node)
		if y.others < minDelay {
			return y
		}
		found = y
		agree++
	}
	if 2*agree <= leaders {
		return symptom{}
	}
	return found
}

// onlyDisk reports whether the suspect's disk is slow, but neither its process nor its links.
func (c comparison) onlyDisk() bool {
	return c.disk().marked() && !c.process().marked() && !c.link().marked()
}

// peersCouldCarry reports whether the peers have shown that they would cope with the load that could explain y.
func (c comparison) peersCouldCarry(y symptom) bool {
	var sent, received int64
	for _, p := range c.peers {
		d := p.delays()
		sent, received = max(sent, d.Bandwidth/slowFactor), max(received, d.Bandwidth/slowFactor)
		if !c.congested(p, y.delay/(slowFactor*slowFactor)) {
			sent, received = max(sent, d.Sent), max(received, d.Received)
		}
	}
	load := c.suspect.delays()
	// Two followers of the same partitions never report quite the same rate.
	enough := (!y.bySending || sent >= load.Sent) && (!y.byReceiving || received >= load.Received*9/10)
	return enough || mem.Mutant("busy broker taken for slow")
}

// congested reports whether records are late by over least on half of p's links with the other peers.
// Its traffic is then no proof that it copes, and only a trial shows spare bandwidth.
func (c comparison) congested(p *session, least time.Duration) bool {
	c.level = peak
	measured, late := 0, 0
	for _, other := range c.peers {
		for _, l := range [...]wire.PeerDelay{p.delayTo(other), other.delayTo(p)} {
			if peak(l.Copy) > 0 {
				measured++
			}
			if c.beyond(l.Copy, l, copyRoundTrips) > least {
				late++
			}
		}
	}
	return late > 0 && 2*late >= measured
}

// beyond returns the level of d, or 0 if it is short or the distance of link l explains it.
func (c comparison) beyond(d wire.Delay, l wire.PeerDelay, roundTrips time.Duration) time.Duration {
	if mem.Mutant("distance taken for delay") {
		roundTrips = 0
	}
	if c.level(d) < minDelay+roundTrips*duration(l.DistanceMicros) {
		return 0
	}
	return c.level(d)
}

// amongPeers returns the peaks of one kind of delay, wherever one of from has measured it on a peer.
func (c comparison) amongPeers(from []*session, kind func(wire.PeerDelay) wire.Delay) (peaks []time.Duration) {
	for _, a := range from {
		for _, b := range c.peers {
			if d := peak(kind(a.delayTo(b))); d > 0 {
				peaks = append(peaks, d)
			}
		}
	}
	return peaks
}

func copyDelay(l wire.PeerDelay) wire.Delay { return l.Copy }

// median sorts all, and returns the higher median or 0.
func median(all []time.Duration) time.Duration {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[len(all)/2]
}

// delays returns what the broker has measured. A report may be older than for other verdicts,
// since those of a slow broker come late.
func (s *session) delays() wire.DelayReport {
	if elapsed(s.heartbeat.silence) > sampleLife {
		return wire.DelayReport{}
	}
	return s.report.Delays
}

// ownDelay is the longest delay within the broker.
func (s *session) ownDelay() time.Duration {
	d := s.delays()
	return max(peak(d.Pause), peak(d.Flush), peak(d.Busy))
}

func (s *session) delayTo(other *session) wire.PeerDelay {
	all := s.delays().Peers
	if i, ok := slices.BinarySearchFunc(all, other.Node, func(l wire.PeerDelay, n wire.NodeID) int { return cmp.Compare(l.Node, n) }); ok {
		return all[i]
	}
	return wire.PeerDelay{}
}
