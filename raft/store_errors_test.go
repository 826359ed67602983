package raft

import (
	"cmp"
	"errors"
	"testing"
)

var errInjected = errors.New("injected")

// A flakyStore reports an error for one call, which takes effect all the same. So only
// the caller's own check can notice it.
type flakyStore struct {
	*MemStore
	calls, failAt int
	lateSends     int // after the error
}

func (s *flakyStore) result(err error) error {
	s.calls++
	if s.calls == s.failAt {
		return errInjected
	}
	return err
}

func (s *flakyStore) SetVote(v Vote) error     { return s.result(s.MemStore.SetVote(v)) }
func (s *flakyStore) Append(es []Entry) error  { return s.result(s.MemStore.Append(es)) }
func (s *flakyStore) Sync() error              { return s.result(s.MemStore.Sync()) }
func (s *flakyStore) Install(x Snapshot) error { return s.result(s.MemStore.Install(x)) }
func (s *flakyStore) Repaired() error          { return s.result(s.MemStore.Repaired()) }

func (s *flakyStore) Stage(x Snapshot, offset uint64, data []byte) error {
	return s.result(s.MemStore.Stage(x, offset, data))
}

func (s *flakyStore) SaveSnapshot(x Snapshot, state []byte, keepAfter Index) error {
	return s.result(s.MemStore.SaveSnapshot(x, state, keepAfter))
}

func (s *flakyStore) Load() (State, error) {
	state, err := s.MemStore.Load()
	return state, s.result(err)
}

func (s *flakyStore) State() ([]byte, error) {
	state, err := s.MemStore.State()
	return state, s.result(err)
}

func (s *flakyStore) Send([]Message) {
	if s.calls >= s.failAt {
		s.lateSends++
	}
}

// follow takes a follower through every kind of write, and then restarts it.
func (s *flakyStore) follow() error {
	if err := Bootstrap(s, threeVoters); err != nil {
		return err
	}
	c := Config{Cluster: cluster, Self: peer(1, 0)}
	d, err := NewDriver(c, s, s, &sumMachine{}, Options{SnapshotEntries: 2})
	if err != nil {
		return err
	}
	for _, m := range []Message{
		{Kind: HeartbeatKind, Commit: 5},
		{Kind: SnapshotKind, Snapshot: Snapshot{Index: 5, Term: 2, Members: threeVoters, Size: 1}, Data: []byte{1}},
		{Kind: AppendKind, Index: 5, LogTerm: 2, Entries: entriesOf(6, 2, 2), Commit: 7},
	} {
		m.Cluster, m.From, m.To, m.Term = cluster, peer(2, 0), c.Self, 2
		d.Deliver(m)
		if _, err := d.Turn(); err != nil {
			return err
		}
	}
	_, err = NewDriver(c, s, s, &sumMachine{}, Options{})
	return err
}

func TestEveryStoreErrorStopsTheNode(t *testing.T) {
	for failAt := 1; ; failAt++ {
		s := &flakyStore{MemStore: NewMemStore(), failAt: failAt}
		err := s.follow()
		if s.calls < failAt {
			state, loadErr := s.MemStore.Load()
			if cmp.Or(err, loadErr) != nil || state.Snapshot.Index != 7 {
				t.Fatalf("without a fault: %v, %v, %+v", err, loadErr, state)
			}
			return
		}
		if !errors.Is(err, errInjected) || s.calls > failAt || s.lateSends > 0 {
			t.Errorf("call %d of %d failed; then %d sends and the error %v", failAt, s.calls, s.lateSends, err)
		}
	}
}

func TestBootstrapIsDurableAndKeepsVotes(t *testing.T) {
	for term, want := range []error{nil, nil, ErrState} {
		s := NewMemStore()
		s.SetVote(Vote{Term: Term(term)})
		err := Bootstrap(s, threeVoters)
		state, _ := s.Restart(func(int) int { return 0 }).Load()
		if !errors.Is(err, want) || (len(state.Entries) == 1) != (want == nil) {
			t.Errorf("in term %d: %v, and after a power cut %+v", term, err, state)
		}
	}
}
