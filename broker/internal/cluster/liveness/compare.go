package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// A delay is far longer than its peers' at slowFactor times theirs, if it is at least minDelay.
	slowFactor = 4
	minDelay   = 30 * time.Millisecond
	// minDiskLag is lower, because it leads only to a warning.
	minDiskLag = 5 * time.Millisecond
	// minPause is higher, because a process that is merely busy runs its timers late too.
	minPause = 75 * time.Millisecond
	// These many round trips of a link's distance are no delay.
	heartbeatRoundTrips, copyRoundTrips = 2, 4
)

// A symptom is a delay of one broker, and the same delay among its peers.
type symptom struct {
	what          string
	delay, others time.Duration
	// These say that the bytes which the broker sends, or receives, could explain it. Both can delay
	// replication in either role: a follower's reports queue behind a copy that runs against the records.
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
	survey  *survey
	level   func(peer.Delay) time.Duration // of the suspect: steady or peak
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

// laggingDisk finds a disk that is steadily far slower than the others, even if it is too fast for a demotion.
func (c comparison) laggingDisk() symptom {
	y := symptom{what: "its flushes take", delay: steady(c.suspect.delays().Flush)}
	if y.delay < minDiskLag {
		return symptom{}
	}
	for _, p := range c.peers {
		y.others = max(y.others, steady(p.delays().Flush))
	}
	return y
}

// link needs most of the suspect's links to be slow, as measured from either end. Resting links do not count.
func (c comparison) link() symptom {
	var slow []time.Duration
	awake := 0
	for _, p := range c.peers {
		in, polled := findLink(p.delays().Peers, c.suspect.Node)
		out, polls := findLink(c.suspect.delays().Peers, p.Node)
		if polled || polls {
			awake++
		}
		if d := max(c.beyond(in.RoundTrip, in, heartbeatRoundTrips), c.beyond(out.RoundTrip, out, heartbeatRoundTrips)); d > 0 {
			slow = append(slow, d)
		}
	}
	if 2*len(slow) <= awake {
		return symptom{}
	}
	others, _ := c.survey.medians(c.suspect)
	return symptom{what: "a round trip to it takes", delay: slices.Min(slow), others: others, bySending: true, byReceiving: true}
}

// asLeader needs all of at least two followers to be late, through no fault of their own.
func (c comparison) asLeader() symptom {
	y := symptom{what: "its records reach every follower only after", bySending: true, byReceiving: true}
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
	roundTrip, copying := c.survey.medians(c.suspect)
	y.others = max(y.others, roundTrip, copying)
	return y
}

// asFollower compares the suspect with the other followers of each leader. If those are late
// too, that leader may be the cause, and most leaders must agree.
func (c comparison) asFollower() (found symptom) {
	leaders, agree := 0, 0
	for _, p := range c.peers {
		l := p.delayTo(c.suspect)
		if peak(l.Copy) > 0 {
			leaders++
		}
		y := symptom{delay: c.beyond(l.Copy, l, copyRoundTrips), bySending: true, byReceiving: true}
		if y.delay == 0 {
			continue
		}
		others := c.survey.slowestFollower(p, c.suspect)
		if others == 0 {
			continue
		}
		y.others = max(others, peak(p.delays().Flush))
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
		if !c.survey.congested(p, c.suspect, y.delay/(slowFactor*slowFactor)) {
			sent, received = max(sent, d.Sent), max(received, d.Received)
		}
	}
	load := c.suspect.delays()
	// Two followers of the same partitions never report quite the same rate.
	enough := (!y.bySending || sent >= load.Sent) && (!y.byReceiving || received >= load.Received*9/10)
	return enough || mem.Mutant("busy broker taken for slow")
}

// beyond returns the level of d, or 0 if it is short or the distance of link l explains it.
func (c comparison) beyond(d peer.Delay, l peer.PeerDelay, roundTrips time.Duration) time.Duration {
	if mem.Mutant("distance taken for delay") {
		roundTrips = 0
	}
	if c.level(d) < minDelay+roundTrips*duration(l.DistanceMicros) {
		return 0
	}
	return c.level(d)
}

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
func (s *session) delays() peer.DelayReport {
	if elapsed(s.heartbeat.silence) > sampleLife {
		return peer.DelayReport{}
	}
	return s.report.Delays
}

// ownDelay is the longest delay within the broker.
func (s *session) ownDelay() time.Duration {
	d := s.delays()
	return max(peak(d.Pause), peak(d.Flush), peak(d.Busy))
}

func (s *session) delayTo(other *session) peer.PeerDelay {
	l, _ := findLink(s.delays().Peers, other.Node)
	return l
}

func findLink(all []peer.PeerDelay, to wire.NodeID) (_ peer.PeerDelay, ok bool) {
	if i, ok := slices.BinarySearchFunc(all, to, func(l peer.PeerDelay, n wire.NodeID) int { return cmp.Compare(l.Node, n) }); ok {
		return all[i], true
	}
	return peer.PeerDelay{}, false
}
