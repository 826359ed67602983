package client

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// source returns the broker that c fetches from.
func (c *cursor) source() wire.NodeID {
	if c.referred {
		return c.replica
	}
	return c.leader
}

// awaitsReferral reports whether g is a cursor's first fetch with a rack. If its response were dropped,
// the leader would take the next fetch for a return from the follower, and serve the cursor itself.
func (x *Consumer) awaitsReferral(g *fetching) bool {
	return x.o.Rack != "" && slices.ContainsFunc(g.asked, func(a asked) bool { return !a.cursor.answered })
}

// follow takes the leader's referral to a replica, and reports whether r was one.
// A follower's counts as a failure, whose backoff keeps two brokers from passing
// the cursor back and forth.
func (x *Consumer) follow(c *cursor, r *wire.FetchResult) bool {
	if !r.Referred || c.referred || r.Replica == c.leader {
		return false
	}
	if _, known := x.c.meta.addr(r.Replica); !known {
		return false
	}
	c.referred, c.replica, c.cause = true, r.Replica, nil
	x.aim(c)
	return true
}

// returnToLeader ends a cursor's reading from a follower, if any.
func (x *Consumer) returnToLeader(c *cursor) {
	if !c.referred {
		return
	}
	if c.referred = false; c.watched {
		x.moved(c.forget()) // its entry in the follower's session goes stale
	}
	x.aim(c)
}
