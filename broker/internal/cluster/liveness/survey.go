package liveness

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire/peer"
)

// A survey holds the peak delays on the links among the healthy brokers, for one round of comparisons.
// Each of those leaves out its suspect's links, instead of gathering and sorting all the others.
// Nothing is gathered until a comparison asks.
type survey struct {
	brokers []*session

	roundTrips, copies []time.Duration           // ascending
	links              map[*session]*brokerLinks // nil until gathered
}

// brokerLinks holds one broker's part of a survey. Its lists are ascending.
type brokerLinks struct {
	roundTrips, copies []time.Duration // in both directions
	late               []time.Duration // lateCopy for each of copies
	followers          []time.Duration // the copies of its own records
}

func (y *survey) gather() {
	if y.links != nil {
		return
	}
	y.links = make(map[*session]*brokerLinks, len(y.brokers))
	for _, s := range y.brokers {
		y.links[s] = new(brokerLinks)
	}
	for _, from := range y.brokers {
		for _, to := range y.brokers {
			y.add(y.links[from], y.links[to], from.delayTo(to))
		}
	}
	slices.Sort(y.roundTrips)
	slices.Sort(y.copies)
	for _, b := range y.links {
		for _, list := range [...][]time.Duration{b.roundTrips, b.copies, b.late, b.followers} {
			slices.Sort(list)
		}
	}
}

func (y *survey) add(from, to *brokerLinks, l peer.PeerDelay) {
	if d := peak(l.RoundTrip); d > 0 {
		y.roundTrips = append(y.roundTrips, d)
		from.roundTrips, to.roundTrips = append(from.roundTrips, d), append(to.roundTrips, d)
	}
	if d := peak(l.Copy); d > 0 {
		y.copies = append(y.copies, d)
		from.copies, to.copies = append(from.copies, d), append(to.copies, d)
		from.late, to.late = append(from.late, lateCopy(l)), append(to.late, lateCopy(l))
		from.followers = append(from.followers, d)
	}
}

// lateCopy returns the peak delay of records on l, or 0 if it is short or the distance explains it.
func lateCopy(l peer.PeerDelay) time.Duration {
	return comparison{level: peak}.beyond(l.Copy, l, copyRoundTrips)
}

// medians returns the median delays of the links that do not end at suspect, or 0.
func (y *survey) medians(suspect *session) (roundTrip, copying time.Duration) {
	y.gather()
	var own brokerLinks
	if b := y.links[suspect]; b != nil {
		own = *b
	}
	return medianWithout(y.roundTrips, own.roundTrips), medianWithout(y.copies, own.copies)
}

// medianWithout is the median of all, less some of them. Both are ascending.
func medianWithout(all, some []time.Duration) time.Duration {
	if len(all) == len(some) {
		return 0
	}
	i := (len(all) - len(some)) / 2
	for _, d := range some {
		if d <= all[i] {
			i++
		}
	}
	return all[i]
}

// slowestFollower returns the longest delay of leader's records to any broker but suspect, or 0.
func (y *survey) slowestFollower(leader, suspect *session) time.Duration {
	y.gather()
	all := y.links[leader].followers
	last := len(all) - 1
	if last >= 0 && y.links[suspect] != nil && all[last] == peak(leader.delayTo(suspect).Copy) {
		last--
	}
	if last < 0 {
		return 0
	}
	return all[last]
}

// congested reports whether records are late by over least on half of p's links, apart from those with
// suspect. Its traffic is then no proof that it copes, and only a trial shows spare bandwidth.
func (y *survey) congested(p, suspect *session, least time.Duration) bool {
	y.gather()
	all := y.links[p].late
	timely, _ := slices.BinarySearch(all, least+1)
	late := len(all) - timely
	for _, l := range [...]peer.PeerDelay{p.delayTo(suspect), suspect.delayTo(p)} {
		switch {
		case y.links[suspect] == nil || peak(l.Copy) == 0:
		case lateCopy(l) > least:
			late--
		default:
			timely--
		}
	}
	return late > 0 && late >= timely
}
