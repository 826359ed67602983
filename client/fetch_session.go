package client

import (
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	// minSessionPartitions is the assignment size from which sessions pay off.
	minSessionPartitions = 32
	// sessionPause is how long sessions stay off for a broker that cannot keep one.
	sessionPause = time.Minute
)

// A fetchSession mirrors the broker's set of this consumer's caught-up
// partitions; see wire.FetchRequest.Session. Consumer.mu guards it.
//
// A watched cursor counts as being fetched. If it is moved or unassigned, its
// entry goes stale and the broker's one report about it is ignored.
type fetchSession struct {
	sequence uint32 // of the last request; 0: there is no session
	busy     bool   // a request is in flight
	overdue  bool   // the watched cursors have been given a cause
	absorbAt time.Duration
	offUntil time.Duration
	watched  map[wire.PartitionID]asked
}

// sessionFor returns the session for the next request to a node, or nil. While
// the session's request is in flight, a second one is an ordinary fetch.
func (x *Consumer) sessionFor(node wire.NodeID) *fetchSession {
	s := &x.fetchers[node].session
	if s.busy || s.sequence == 0 && (len(x.cursors) < minSessionPartitions || x.c.now() < s.offUntil) {
		return nil
	}
	return s
}

// absorbLongPoll frees the cursors of an ordinary long poll for the session's
// next request, or they would never join it. The broker holds an abandoned poll
// for MaxWait, so this happens at most that often.
func (x *Consumer) absorbLongPoll(node wire.NodeID, s *fetchSession) {
	for _, g := range x.flying {
		if g.node != node || !g.long || x.c.now() < s.absorbAt || x.awaitsReferral(g) {
			continue
		}
		for i := range g.asked {
			if a := &g.asked[i]; a.cursor.turn == a.turn {
				a.cursor.asking = false
				a.turn-- // makes its result stale
			}
		}
		s.absorbAt = x.c.now() + x.o.MaxWait
		g.cancel(nil)
	}
}

// watching reports whether a cursor depends on s, which may be nil.
func (s *fetchSession) watching() bool {
	return s.anyCursor(func(*cursor) bool { return true })
}

// anyCursor reports whether f is true for a watched cursor.
func (s *fetchSession) anyCursor(f func(*cursor) bool) bool {
	if s == nil {
		return false
	}
	for id, a := range s.watched {
		if a.cursor.turn != a.turn {
			delete(s.watched, id)
		} else if f(a.cursor) {
			return true
		}
	}
	return false
}

// setOverdue sets or clears the cause of the watched cursors.
func (s *fetchSession) setOverdue(cause error) {
	if s != nil && (s.overdue || cause != nil) {
		s.overdue = cause != nil
		s.anyCursor(func(c *cursor) bool { c.cause = cause; return false })
	}
}

// begin makes g the session's next request.
func (s *fetchSession) begin(g *fetching) {
	if s.watched == nil {
		s.watched = map[wire.PartitionID]asked{}
	}
	s.sequence++
	s.busy, g.req.Session = true, s.sequence
}

// watch records that the broker keeps the position of a.
func (s *fetchSession) watch(a asked) {
	a.cursor.asking, a.cursor.watched = true, true
	s.watched[a.cursor.id] = a
}

// matchResults moves the watched cursors that the response reports into
// g.asked, and drops the results for stale ones.
func (s *fetchSession) matchResults(g *fetching) {
	results := g.resp.Partitions
	for _, r := range results[len(g.asked):] {
		id := wire.PartitionID{Topic: r.Topic, Partition: r.Partition}
		if a, ok := s.watched[id]; ok {
			delete(s.watched, id)
			results[len(g.asked)] = r
			g.asked = append(g.asked, a)
		}
	}
	clear(results[len(g.asked):])
	g.resp.Partitions = results[:len(g.asked)]
}

// landSession updates the session of g, and unsets g.session if it has ended.
func (x *Consumer) landSession(g *fetching, err error) {
	s := g.session
	s.busy = false
	s.setOverdue(nil)
	if err == nil && len(g.resp.Partitions) >= len(g.asked) {
		s.matchResults(g)
		if g.resp.Session && s.sequence < math.MaxUint32 {
			return
		}
	}
	switch wire.CodeOf(err) {
	case wire.CodeOK, wire.CodeBusy:
		s.offUntil = x.c.now() + sessionPause
	case wire.CodeConflict: // the connection is a new one
		g.recalled = g.recalled || s.sequence > 1
	}
	s.anyCursor(func(c *cursor) bool {
		c.asking, c.watched = false, false
		x.aim(c)
		return false
	})
	s.sequence, s.watched, g.session = 0, nil, nil
}

// activate puts c among the cursors that fetching and polling examine.
func (x *Consumer) activate(c *cursor) {
	if !c.active {
		c.active, x.active = true, append(x.active, c)
	}
}

// pruneActive drops the cursors that only wait for a session.
func (x *Consumer) pruneActive() {
	x.active = slices.DeleteFunc(x.active, func(c *cursor) bool {
		c.active = !c.watched || len(c.chunks) > 0 || c.err != nil
		return !c.active
	})
}
