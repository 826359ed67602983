package raft

import (
	"errors"
	"reflect"
	"testing"
)

var threeVoters = Members{Voters: peersOf([]int{1, 2, 3})}

// A subject is node 1 of three voters, which gets one message at a time.
type subject struct {
	*Node
	t *testing.T
}

// newSubject returns a follower in term 5. Entry 1 is in its snapshot, and uncommitted entries of these terms follow.
func newSubject(t *testing.T, c Config, terms ...Term) subject {
	t.Helper()
	c.Cluster, c.Self = cluster, peer(1, 0)
	n, err := New(c, State{Vote: Vote{Term: 5}, BaseIndex: 1, BaseTerm: 1, Entries: entriesOf(2, terms...),
		Snapshot: Snapshot{Index: 1, Term: 1, Members: threeVoters}})
	if err != nil {
		t.Fatal(err)
	}
	return subject{n, t}
}

// step returns the work that follows a message, and the node's reply if there is one.
func (s subject) step(from int, m Message) (r Ready, reply Message) {
	m.Cluster, m.From, m.To = cluster, peer(from, 0), s.c.Self
	s.Step(&m)
	r, ok := s.Ready()
	if len(r.After) > 0 {
		reply = r.After[0]
	}
	if ok {
		s.Advance(r)
	}
	return r, reply
}

func (s subject) votesFor(from int, term Term, last position) bool {
	_, reply := s.step(from, Message{Kind: VoteKind, Term: term, Index: last.index, LogTerm: last.term, Transfer: true})
	return reply.Kind == VoteReply && !reply.Reject
}

func (s subject) want(what string, got, want any) {
	s.t.Helper()
	if !reflect.DeepEqual(got, want) {
		s.t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func TestOneVoteInATerm(t *testing.T) {
	s, last := newSubject(t, Config{}), position{1, 1}
	s.want("first candidate", s.votesFor(2, 6, last), true)
	s.want("its retry", s.votesFor(2, 6, last), true)
	s.campaign(true, false)
	s.step(2, Message{Kind: PreVoteReply, Term: 6, Reject: true})
	s.step(3, Message{Kind: PreVoteReply, Term: 6, Reject: true})
	s.want("second candidate, after a lost pre-vote", s.votesFor(3, 6, last), false)

	s.step(2, Message{Kind: HeartbeatKind, Term: 6})
	_, reply := s.step(2, Message{Kind: VoteKind, Term: 7, Index: 1, LogTerm: 1})
	s.want("reply for a term that the node has not entered", reply, Message{})
}

func TestOwnVoteCountsOnceItIsDurable(t *testing.T) {
	s := subject{soloNode(t, Config{}), t}
	s.becomeFollower(5, Peer{})
	s.campaign(false, false)
	s.want("leads before the fsync", s.Status().Leads, false)
	drain(s.Node)
	s.want("leads", s.Status().Leads, true)
}

func TestPreVoteCountsForItsOwnTerm(t *testing.T) {
	s := newSubject(t, Config{})
	s.stand()
	s.step(2, Message{Kind: PreVoteReply, Term: 5})
	s.want("term after an old grant", s.Status().Term, Term(5))
	s.step(2, Message{Kind: PreVoteReply, Term: 6})
	s.want("term", s.Status().Term, Term(6))
}

func TestDoubtingNodeSupportsOnlyTheFurthestCandidate(t *testing.T) {
	f := func(other standing, want bool) {
		t.Helper()
		own := position{3, 3}
		for _, itself := range []bool{false, true} {
			s := newSubject(t, Config{DoubtTicks: 100}, 3, 3)
			s.step(2, Message{Kind: PreVoteKind, Term: 6, Index: own.index, LogTerm: own.term})
			s.step(3, Message{Kind: PreVoteKind, Term: other.term, Index: other.last.index, LogTerm: other.last.term})
			if itself {
				s.stand()
				s.step(2, Message{Kind: PreVoteReply, Term: 6})
				s.want("campaigns", s.Status().Term == 6, want)
			} else {
				s.want("votes", s.votesFor(2, 6, own), want)
			}
		}
	}
	f(standing{6, position{3, 3}}, true)
	f(standing{6, position{9, 2}}, true)  // longer, but older
	f(standing{6, position{4, 3}}, false) // longer
	f(standing{6, position{2, 4}}, false) // newer
	f(standing{7, position{3, 3}}, false) // the node may have voted in term 6 already
}

func TestHeartbeatCommitsOnlyEntriesKnownToMatch(t *testing.T) {
	f := func(doubtTicks int, commit, want Index) {
		t.Helper()
		s := newSubject(t, Config{DoubtTicks: doubtTicks}, 3, 5)
		s.step(2, Message{Kind: AppendKind, Term: 5, Index: 1, LogTerm: 1, Commit: 2}) // compares no entry
		s.step(2, Message{Kind: HeartbeatKind, Term: 5, Commit: commit})
		s.want("committed", s.Status().Committed, want)
	}
	f(0, 2, 2)
	f(100, 2, 1) // an older copy of the store may hold another entry 2
	f(100, 3, 3) // this leader wrote entry 3
	f(0, 4, 1)
}

func TestEntryOfANewerTermEndsDamage(t *testing.T) {
	s := newSubject(t, Config{})
	s.step(2, Message{Kind: HeartbeatKind, Term: 5, Commit: 9})
	s.step(2, Message{Kind: AppendKind, Term: 5, Index: 1, LogTerm: 1, Entries: entriesOf(2, 5)})
	s.want("damaged in the same term", s.Status().Damaged, true)
	s.step(3, Message{Kind: AppendKind, Term: 6, Index: 2, LogTerm: 5, Entries: entriesOf(3, 6)})
	s.want("damaged", s.Status().Damaged, false)
}

func TestReplacedEntriesReachTheStore(t *testing.T) {
	s := newSubject(t, Config{})
	s.Step(&Message{Kind: AppendKind, Cluster: cluster, From: peer(2, 0), To: s.c.Self, Term: 5, Index: 1, LogTerm: 1, Entries: entriesOf(2, 5, 5)})
	r, _ := s.step(3, Message{Kind: AppendKind, Term: 6, Index: 2, LogTerm: 5, Entries: entriesOf(3, 6)})
	s.want("entries to write", r.Entries, entriesOf(2, 5, 6))
}

func TestLateMessagesKeepTheLog(t *testing.T) {
	f := func(m Message, wantAcked Index) {
		t.Helper()
		s := newSubject(t, Config{}, 3, 3, 3, 3)
		s.step(2, Message{Kind: HeartbeatKind, Term: 5, Commit: 3})
		s.Compact(s.SnapshotAt(3, 0), 3)
		m.Term, m.Snapshot.Members = 5, threeVoters
		r, reply := s.step(2, m)
		s.want("acknowledged and last entry", []Index{reply.Index, s.Status().Last}, []Index{wantAcked, 5})
		s.want("writes", r.Install != nil || len(r.Entries) > 0, false)
	}
	f(Message{Kind: AppendKind, Index: 1, LogTerm: 1, Entries: entriesOf(2, 3)}, 3)
	f(Message{Kind: SnapshotKind, Snapshot: Snapshot{Index: 2, Term: 3}}, 3)
	f(Message{Kind: SnapshotKind, Snapshot: Snapshot{Index: 4, Term: 3}}, 4) // entry 5 may be acknowledged
	f(Message{Kind: SnapshotKind, Snapshot: Snapshot{Index: 9, Term: 6}}, 0) // newer than its sender
}

func TestMembershipChangesWaitForCommits(t *testing.T) {
	s := newSubject(t, Config{})
	s.campaign(false, false)
	s.step(2, Message{Kind: VoteReply, Term: 6})
	drain(s.Node)
	for index := Index(2); index <= 3; index++ { // the leader's first entry, then the first change
		_, _, err := s.Change(threeVoters.Voters, []Peer{peer(9, 0)})
		s.want("refused before the commit", errors.Is(err, ErrChanging), true)
		s.step(2, Message{Kind: AppendReply, Term: 6, Index: index})
		_, _, err = s.Change(threeVoters.Voters, []Peer{peer(2+int(index), 0)})
		s.want("error", err, nil)
		drain(s.Node)
	}
}

func TestMatchRisesOnlyByAcknowledgements(t *testing.T) {
	p := newProgress(9)
	p.acked(5)
	if p.acked(3) || p.match != 5 {
		t.Errorf("after a late acknowledgement: %+v", p)
	}
	if p.rejected(p.era, 5, 2) || !p.rejected(p.era, 8, 2) || p.next != 6 {
		t.Errorf("after rejections: %+v", p)
	}
	p.lost(7)
	if p.match != 5 {
		t.Errorf("after the follower's report of damage: %+v", p)
	}
}

func TestObserverKeepsTheHighestTerm(t *testing.T) {
	s := newSubject(t, Config{})
	observe := func(term Term) {
		s.observe(&Message{Kind: AppendKind, Cluster: cluster, From: peer(2, 0), To: s.c.Self, Term: term, Index: 1, LogTerm: 1})
	}
	s.campaign(false, false)
	observe(4)
	s.want("vote", s.vote, Vote{Term: 6, For: s.c.Self})
	observe(7)
	s.want("vote", s.vote, Vote{Term: 7})
}

func TestObserversGetOnlyCommittedEntries(t *testing.T) {
	s := newSubject(t, Config{}, 3, 3, 3)
	s.step(2, Message{Kind: HeartbeatKind, Term: 5, Commit: 2})
	for index := Index(1); index <= 4; index++ {
		m, _, err := (&Driver{node: s.Node}).ServeObserver(&Message{Cluster: cluster, From: peer(9, 0), Index: index})
		s.want("error", err, nil)
		s.want("last entry", m.Index+Index(len(m.Entries)), Index(2))
	}
}
