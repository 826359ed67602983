package raftstore

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/teralog/teralog/raft"
)

// A history is a vote and a log. Entries and snapshots follow from their index and term.
type history struct {
	vote  raft.Vote
	terms []raft.Term // of the entries from index 1 on, including those in a snapshot; never changed in place
}

func (h history) last() raft.Index { return raft.Index(len(h.terms)) }

// replace returns h with n entries of its vote's term after an index.
func (h history) replace(after raft.Index, n int) history {
	h.terms = slices.Concat(h.terms[:after], slices.Repeat([]raft.Term{h.vote.Term}, n))
	return h
}

func (h history) entry(i raft.Index) raft.Entry {
	term := h.terms[i-1]
	data := bytes.Repeat(fmt.Appendf(nil, "%d/%d ", i, term), 1+(int(i)*131+int(term)*71)%400)
	return raft.Entry{Index: i, Term: term, Kind: raft.Command, Data: data}
}

func (h history) entriesAfter(after raft.Index) (entries []raft.Entry) {
	for i := after + 1; i <= h.last(); i++ {
		entries = append(entries, h.entry(i))
	}
	return entries
}

func (h history) snapshot(i raft.Index) (raft.Snapshot, []byte) {
	state := bytes.Repeat(h.entry(i).Data, 3)
	return raft.Snapshot{Index: i, Term: h.terms[i-1], Members: three, Size: uint64(len(state))}, state
}

// startsWith reports whether s, whose snapshot holds state, is a prefix of h.
func (h history) startsWith(s raft.State, state []byte) bool {
	if lastIndex(s) > h.last() {
		return false
	}
	if s.Snapshot.Index > 0 {
		want, wantState := h.snapshot(s.Snapshot.Index)
		if s.Snapshot.Term != want.Term || !bytes.Equal(state, wantState) {
			return false
		}
	}
	for n, e := range s.Entries {
		want := h.entry(s.BaseIndex + raft.Index(n+1))
		if e.Index != want.Index || e.Term != want.Term || !bytes.Equal(e.Data, want.Data) {
			return false
		}
	}
	return true
}

func lastIndex(s raft.State) raft.Index { return s.BaseIndex + raft.Index(len(s.Entries)) }

// A storeModel is what a store has promised. A copy is independent.
type storeModel struct {
	synced, pending history    // before and after the write in progress
	durable         raft.Index // that write leaves the entries up to here alone
	installing      raft.Index // of the snapshot that it installs, or 0
	snapshot        raft.Index // of the newest one that was saved
	committed       raft.Index // no entry up to here is replaced
}

// settle records that the store durably holds h.
func (m *storeModel) settle(h history) {
	m.synced, m.pending, m.durable, m.installing = h, h, h.last(), 0
}

// adopt checks what a start has loaded, and from then on requires exactly that.
func (m *storeModel) adopt(s raft.State, state []byte) error {
	h := m.pending
	if !h.startsWith(s, state) {
		h = m.synced
	}
	installed := m.installing > 0 && s.Snapshot.Index == m.installing
	switch {
	case s.Damaged != 0:
		return fmt.Errorf("damage: up to entry %d", s.Damaged)
	case s.Vote != m.synced.vote && s.Vote != m.pending.vote:
		return fmt.Errorf("wrong vote: %v, not %v or %v", s.Vote, m.synced.vote, m.pending.vote)
	case s.Snapshot.Index < m.snapshot:
		return fmt.Errorf("snapshot lost: it has %d, and promised %d", s.Snapshot.Index, m.snapshot)
	case lastIndex(s) < m.durable && !installed:
		return fmt.Errorf("entries lost: it ends at %d, and promised %d", lastIndex(s), m.durable)
	case !h.startsWith(s, state):
		_, log := kept(s)
		return fmt.Errorf("wrong entries: %s, not of the terms %v or %v", log, m.synced.terms, m.pending.terms)
	}
	m.settle(history{s.Vote, h.terms[:lastIndex(s)]})
	m.snapshot = s.Snapshot.Index
	m.committed = max(m.committed, m.snapshot)
	return nil
}
