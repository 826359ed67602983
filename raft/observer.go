package raft

import (
	"errors"
	"slices"
)

// An observer follows the log without being a member. It asks any member for
// committed entries, so the leader keeps no state for it and MaxMembers does not
// apply. It stores them as a follower would, and so is up to date if it becomes
// a member later. The caller carries requests and responses.

var (
	errNoSource    = errors.New("this node does not hear from a leader")
	errNotObserver = errors.New("the requester is a member, or of another cluster")
)

// ObserverRequest returns what to pass to a member's ServeObserver, and false
// if this node need not ask. A member that hears no leader asks too, since it
// may have been removed. Only the caller of Turn may call it.
func (d *Driver) ObserverRequest() (Message, bool) {
	n := d.node
	leader := n.role.leader(n)
	if d.holds || leader == n.c.Self || leader != (Peer{}) && !n.observing {
		return Message{}, false
	}
	m := Message{Kind: SnapshotReply, Cluster: n.c.Cluster, From: n.c.Self, To: leader, Term: n.vote.Term, Index: n.log.commit}
	if f, ok := n.role.(*follower); ok {
		m.Hint, m.Offset = f.staging.snapshot, f.staging.next
	}
	return m, true
}

// ServeObserver returns the response to an observer's request: committed
// entries or a chunk of the snapshot, in the leader's name. Without news the
// caller may hold the request and try again later. Only the caller of Turn may
// call it.
func (d *Driver) ServeObserver(request *Message) (m Message, news bool, err error) {
	n := d.node
	leader, members := n.role.leader(n), &n.log.config().members
	switch {
	case d.err != nil || d.holds || leader == Peer{}:
		return m, false, errNoSource
	case !members.contains(n.c.Self) && request.Index >= n.log.commit:
		// An observer can get a joining node started, but two of them must not keep
		// each other believing in a leader.
		return m, false, errNoSource
	case request.Cluster != n.c.Cluster || members.contains(request.From) || leader == request.From:
		return m, false, errNotObserver
	}
	m = Message{Kind: AppendKind, Cluster: n.c.Cluster, From: leader, To: request.From, Term: n.vote.Term}
	after := min(request.Index, n.log.commit)
	if term, ok := n.log.term(after); ok {
		m.Index, m.LogTerm, m.Commit = after, term, n.log.commit
		m.Entries = n.log.between(after+1, n.log.commit, n.c.MaxAppendBytes)
		return m, len(m.Entries) > 0 || request.To != leader, nil
	}
	m.Kind, m.Snapshot = SnapshotKind, n.log.snapshot
	if request.Hint == m.Snapshot.Index {
		m.Offset = min(request.Offset, m.Snapshot.Size)
	}
	m.Data, err = d.store.Chunk(m.Snapshot.Index, m.Offset, n.c.ChunkBytes)
	return m, true, err
}

// Observe hands in a response of ServeObserver. It may be called from anywhere.
func (d *Driver) Observe(m Message) {
	d.call(0, func(Index, error) {}, func() { d.node.observe(&m) })
}

// observe accepts committed entries whatever the term of their sender: they are
// in the log of every future leader. It sends no reply.
func (n *Node) observe(m *Message) {
	_, leads := n.role.(*leader)
	if leads || m.Cluster != n.c.Cluster || m.To != n.c.Self || m.Kind != AppendKind && m.Kind != SnapshotKind || !m.sound(&n.c) {
		n.dropped++
		return
	}
	if _, follows := n.role.(*follower); !follows || m.Term > n.vote.Term {
		n.becomeFollower(max(m.Term, n.vote.Term), m.From)
	}
	replies := len(n.after)
	n.role.step(n, m)
	n.after, n.observing = slices.Delete(n.after, replies, len(n.after)), true
}
