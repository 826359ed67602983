package liveness

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	compareTicks = int(HeartbeatInterval / TickInterval)
	// A slow broker stays demoted for at least firstWait. That doubles, up to maxRelapses
	// times, whenever it is slow again within relapseWindow of its return.
	firstWait     = 15 * time.Second
	relapseWindow = 10 * time.Minute
	maxRelapses   = 6
	// handOverTicks is how long a slow controller waits for its demotion, and then for its handovers.
	handOverTicks = int(2 * time.Second / TickInterval)
	// resignTicks leaves time for commands between two attempts to resign.
	resignTicks = int(1500 * time.Millisecond / TickInterval)
)

// A slowness is the verdict on one broker's speed. Every voter keeps one, so that a new
// controller continues where the last one stopped. Durations are in ticks.
type slowness struct {
	evidence   string // of the last comparison; "" if it found nothing
	unproven   bool   // it found only delays that the broker's load may explain
	loaded     bool   // likewise, but they need not be steady yet
	suspected  bool   // it found delays, steady or not
	failsDials bool   // it found delays that could make the broker miss a healthy port
	found      int    // for which there has been evidence

	disk laggingDisk

	demoted   bool // as the metadata says
	since     int  // for which that has been so
	demotions int  // in a row, each within relapseWindow of the last one's end
}

// diskLagComparisons is by how many the comparisons that find a disk lagging must outnumber the others.
const diskLagComparisons = int(20 * time.Second / HeartbeatInterval)

// A laggingDisk is the verdict on a disk that slows every durable write of its partitions.
type laggingDisk struct {
	score    int    // from 0 to diskLagComparisons
	evidence string // set when score reaches its limit, and kept until it is back at 0
}

func (d *laggingDisk) note(y symptom) {
	if y.marked() {
		d.score = min(d.score+1, diskLagComparisons)
	} else {
		d.score = max(d.score-1, 0)
	}
	switch d.score {
	case diskLagComparisons:
		d.evidence = y.String()
	case 0:
		d.evidence = ""
	}
}

// settled reports whether the evidence has outlasted the reports that were on their way.
func (w *slowness) settled() bool { return w.found >= settleTicks }

// wait returns the least duration of the current demotion.
func (w *slowness) wait() time.Duration { return firstWait << min(max(w.demotions-1, 0), maxRelapses) }

func (w *slowness) tick(demoted bool, missed int) {
	w.found += missed
	w.since += missed
	count(&w.found, w.evidence != "")
	count(&w.since, demoted == w.demoted)
	switch {
	case demoted && !w.demoted:
		w.demotions++
	case !demoted && w.demotions > 0 && elapsed(w.since) > relapseWindow:
		w.demotions = 0
	}
	w.demoted = demoted
}

// judgeSpeeds follows each tick. Unlike the other verdicts it also counts the ticks that
// were missed before it, or a controller that keeps pausing would be late to demote itself.
func (v *view) judgeSpeeds(r roles, missed int) {
	for _, s := range v.sessions {
		s.slow.tick(r.Demotion(s.Node).Slow, missed)
	}
	v.ticks++
	if v.ticks%compareTicks == 0 || missed >= compareTicks {
		links := &survey{brokers: v.peersOf(nil)}
		for _, s := range v.sessions {
			v.compare(s, links)
			if s.slow.evidence == "" {
				s.slow.found = 0 // before this tick's verdict
			}
		}
	}
	count(&v.hindered, v.controller == v.self && (v.metadataHung() || v.tooSlowToControl(r)))
}

// tooSlowToControl reports whether this broker should give up the role of controller. It first tries to hand
// over its partitions, which under another controller would take more round trips over its slow links.
func (v *view) tooSlowToControl(r roles) bool {
	s := v.session(v.self)
	if s == nil || !v.wantsSlow(s) {
		return false
	}
	if s.slow.demoted {
		return r.Load(v.self).Leaders == 0 || s.slow.since >= handOverTicks
	}
	return s.slow.found >= settleTicks+handOverTicks
}

// judges reports whether this broker collects the delays of all.
func (v *view) judges() bool { return v.comparesDelays && slices.Contains(v.voters, v.self) }

// compare looks for evidence that s is slow. A suspicion is enough to keep a broker demoted,
// or if the operator has drained it.
func (v *view) compare(s *session, links *survey) {
	w := &s.slow
	w.evidence, w.unproven, w.loaded, w.suspected, w.failsDials = "", false, false, false, false
	if !v.judges() {
		return
	}
	c := comparison{suspect: s, peers: v.peersOf(s), survey: links, level: peak}
	w.disk.note(c.laggingDisk())
	found := c.symptoms()
	if len(found) == 0 {
		return
	}
	// A broken link delays records both ways, which says nothing about the end that is at fault.
	w.suspected = slices.ContainsFunc(found, func(y symptom) bool { return !y.onBrokenLink })
	w.failsDials = !c.onlyDisk()
	if w.demoted || s.drained() || mem.Mutant("burst taken for slowness") {
		w.evidence = found[0].String()
		return
	}
	w.loaded = !slices.ContainsFunc(found, c.peersCouldCarry)
	c.level = steady
	found = c.symptoms()
	if i := slices.IndexFunc(found, c.peersCouldCarry); i >= 0 {
		w.evidence = found[i].String()
	}
	w.unproven = len(found) > 0 && w.evidence == ""
}

// suspicion ranks a broker as the cause of missed heartbeats, from 0. One that is blamed already
// ranks above one that only seems slow, as the other end of a broken link may for a while.
func (v *view) suspicion(node wire.NodeID, r roles) int {
	switch w := v.session(node).slow; {
	case w.demoted:
		return 3
	case len(r.Demotion(node).Peers) > 0:
		return 2
	case w.suspected:
		return 1
	}
	return 0
}

// peersOf returns the healthy brokers with which s can be compared.
func (v *view) peersOf(s *session) []*session {
	return slices.DeleteFunc(slices.Clone(v.sessions), func(p *session) bool {
		return p == s || !p.Active() || p.slow.demoted || len(p.delays().Peers) == 0
	})
}

func (s *session) drained() bool { return s.Draining && !s.Leaving }

// wantsSlow reports whether s should be demoted as slow. That outlasts a fencing, which a
// slow broker meets again and again. At most half of the brokers can be the exception.
func (v *view) wantsSlow(s *session) bool {
	switch w := &s.slow; {
	case v.keepSlow && !s.drained():
		return false
	case w.demoted:
		return w.evidence != "" || elapsed(w.since) < w.wait()
	case !w.settled():
		return false
	}
	taken := v.countSessions(func(p *session) bool { // older evidence goes first, since its demotion may be in flight
		if p.Witness() && !s.Witness() { // its demotion takes no replica away
			return false
		}
		return p.slow.demoted || p.slow.found > s.slow.found || p.slow.found == s.slow.found && p.Node < s.Node
	})
	return s.drained() || taken < len(v.sessions)/2
}

// successor returns the voter to which the controller should resign, or wire.NoNode. Raft's
// own choice may have the same fault, and hand the role back.
func (v *view) successor() wire.NodeID {
	if v.hindered == 0 {
		return v.betterVoter()
	}
	able := slices.DeleteFunc(slices.Clone(v.sessions), func(s *session) bool {
		return s.Node == v.self || !v.votes(s) || !s.Active() || s.silent() || s.hindered()
	})
	if harmless := slices.DeleteFunc(slices.Clone(able), v.wouldFence); len(harmless) > 0 || !v.metadataHung() {
		able = harmless
	}
	if len(able) == 0 {
		return v.betterVoter()
	}
	return able[v.hindered/resignTicks%len(able)].Node // each attempt tries another
}

// wouldFence reports whether voter, as the controller, would fence another broker that this one
// does not. That is worse than a slow controller: it may be the only site with the newest records.
func (v *view) wouldFence(voter *session) bool {
	return slices.ContainsFunc(v.sessions, func(s *session) bool {
		return s.Node != v.self && !(s.Fenced && s.cut()) && voter.lacksLink(s)
	})
}

// hindered reports whether the broker would be a slow controller.
func (s *session) hindered() bool { return s.slow.demoted || len(s.report.Stalls) > 0 }
