package raft

import "slices"

// hurriedTicks is how long after the death of a leader a voter retries a failed
// election at once, instead of waiting for an election timeout.
const hurriedTicks = 10

// rivalTicks is how long a loser waits to hear from a rival that may have won without
// its vote. A new term would depose that leader, and cost an election timeout.
const rivalTicks = 2

// PeerDown says that a node's process is known to be gone, for example because
// its port refuses connections. If it was the leader, an election starts without
// waiting for the timeout. A false report is harmless: the pre-vote fails while
// a majority still hears the leader. It may be called from anywhere.
func (d *Driver) PeerDown(id NodeID) {
	d.call(0, func(Index, error) {}, func() { d.node.peerDown(id) })
}

func (n *Node) peerDown(id NodeID) {
	f, ok := n.role.(*follower)
	if !ok || f.lead == (Peer{}) || f.lead.ID != id {
		return
	}
	// The survivors stand a tick apart, so that they do not split the vote.
	order := n.log.config().members.successors(id)
	rank := slices.Index(order, n.c.Self.ID)
	if rank < 0 {
		rank = len(order)
	}
	f.lead = Peer{}
	n.hurry = hurry{dead: id, term: n.vote.Term, survivors: len(order), rank: rank, left: hurriedTicks, wait: rank}
	n.maybeHurry()
}

// successors returns the voters other than dead, by id. Those that are leaving come
// last, since they would resign at once.
func (m *Members) successors(dead NodeID) (order []NodeID) {
	for _, voters := range [][]Peer{m.Voters, m.Outgoing} {
		first := len(order)
		for _, p := range voters {
			if p.ID != dead && !slices.Contains(order, p.ID) {
				order = append(order, p.ID)
			}
		}
		slices.Sort(order[first:])
	}
	return order
}

// A hurry is the state of a fast election.
type hurry struct {
	dead      NodeID // the former leader
	term      Term   // the newest that is known to have no leader
	survivors int    // voters other than dead
	rank      int    // survivors that stand before this node
	left      int    // ticks until it ends
	wait      int    // ticks until this node stands
}

// maybeHurry asks for pre-votes when it is this node's turn. It asks again
// because the others refuse until they too have noticed the leader's death.
func (n *Node) maybeHurry() {
	h := &n.hurry
	if h.left == 0 || n.role.leader(n) != (Peer{}) {
		h.left = 0
		return
	}
	h.left--
	if n.vote.Term != h.term {
		return // an election is under way
	}
	if h.wait--; h.wait < 0 {
		h.wait = 1
		n.stand()
	}
}

// awaits reports whether a candidate should wait for the vote of p.
func (h *hurry) awaits(p Peer) bool { return h.left == 0 || p.ID != h.dead }

// hurryAgain repeats a fast election that this node has lost. Survivors that learn of the
// death a tick apart stand together and split the vote. All learn of the split at once, but
// their ticks are not aligned, so they now stand two ticks apart.
func (n *Node) hurryAgain() {
	n.hurry.term = n.vote.Term
	n.hurry.wait = 2 * n.hurry.rank
	if n.hurry.survivors > 2 {
		n.hurry.wait += rivalTicks
	}
	n.maybeHurry()
}
