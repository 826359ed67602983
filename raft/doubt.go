package raft

// A doubt is the state of a node whose store may be an older copy of itself; see
// Config.DoubtTicks. Such a node may have forgotten entries and votes. Together with a
// voter that lags, it could elect a leader that lacks committed entries. So it first
// hears the pre-votes of enough voters to include another member of every majority that
// it was part of, and then supports only a candidate that is as far as all of them.
type doubt struct {
	ticks int // until it ends; 0: it has
	heard map[Peer]standing
}

// A standing is the term that a node would begin, and the end of its log.
type standing struct {
	term Term
	last position
}

func (d *doubt) hear(m *Message) {
	if d.ticks == 0 || m.Kind != PreVoteKind && m.Kind != VoteKind {
		return
	}
	if d.heard == nil || len(d.heard) > 2*MaxMembers {
		d.heard = map[Peer]standing{}
	}
	d.heard[m.From] = standing{m.Term, position{m.Index, m.LogTerm}}
}

// maySupport reports whether the node's doubt lets it vote for a candidate, which may
// be the node itself.
func (n *Node) maySupport(candidate standing) bool {
	config := n.log.config()
	if n.doubt.ticks == 0 || len(config.all) <= 1 {
		return true
	}
	for p, other := range n.doubt.heard {
		a, b := candidate.last, other.last
		behind := a.term < b.term || a.term == b.term && a.index < b.index
		if config.members.voter(p) && (behind || candidate.term < other.term) {
			return false
		}
	}
	return !config.members.quorum(func(p Peer) bool {
		_, heard := n.doubt.heard[p]
		return !heard
	})
}
