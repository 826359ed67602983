package share

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A stream is the queue of one log, from the load of its state until it is closed. The next load gets a new stream.
type stream struct {
	id        wire.PartitionID
	partition *partition
	lineage   [2]wire.Epoch // see env.lineage
	q         *queue.Queue  // nil until it is loaded
	closed    error

	saves   saveState   // of the store
	reads   readState   // of the reader
	waits   waitState   // of the letterWatch
	fence   fenceState  // of the surveyor
	counted countedSize // in the service's totals
}

func (s *stream) isRedriven() bool { return s.id != s.partition.id }

// A saveState is a stream's progress in the store. Its numbers of changes are values of Queue.Changes.
type saveState struct {
	token     uint64 // of the load, which fences the earlier writers
	wanted    bool   // by a request; see store.mayLoad
	loading   bool
	loadAfter time.Duration
	moving    bool // a transaction of dead letters is storing the state

	sent     uint64 // the last change that was sent to the coordinator
	inFlight uint64 // the last change in a save of the store that has not ended; 0: none
	saved    uint64 // the last change that the coordinator has confirmed
	awaited  uint64 // the last change that a request waits for

	savedAt    time.Duration
	savedStart wire.Offset   // the first unfinished offset in the stored state
	sentTable  string        // the state.TableOf of the last snapshot
	tableSince uint64        // the change from which all snapshots have had that table
	trimmed    wire.Offset   // up to which a retry topic has been trimmed
	checkAt    time.Duration // when to ask whether the token is still valid
	trouble    trouble
}

// await asks for a save of the stream's current state, and returns the change that a response must wait for.
func (s *stream) await() uint64 {
	s.saves.awaited = s.q.Changes()
	return s.saves.awaited
}

// unsaved reports whether the queue has changes that the coordinator has not confirmed.
func (s *stream) unsaved() bool { return s.q.Changes() > s.saves.saved }

// unsent reports whether the queue has changes that no save has or is about to confirm.
func (s *stream) unsent() bool { return s.q.Changes() > s.saves.covered() }

// covered returns the last change that is stored, or in a save that is in flight.
func (s *saveState) covered() uint64 { return max(s.saved, s.inFlight) }

// settles reports whether a change is stored, or never will be.
func (s *stream) settles(change uint64) bool { return s.saves.saved >= change || s.closed != nil }

// snapshot returns the state to store. It leaves out the table of parked keys if the coordinator has that table.
func (s *stream) snapshot(now mem.Now) peer.ShareState {
	if s.saves.sent == s.q.Changes() { // the coordinator ignores a repeated sequence, which may have another table
		s.q.Touch()
	}
	offset, metadata, table := s.q.Encode(now)
	if name := state.TableOf(metadata); name != s.saves.sentTable {
		s.saves.sentTable, s.saves.tableSince = name, s.q.Changes()
	}
	if s.saves.saved < s.saves.tableSince { // the coordinator may have an earlier table
		metadata += table
	}
	s.saves.sent = s.q.Changes()
	return peer.ShareState{ID: s.id, Token: s.saves.token, Sequence: s.q.Changes(), Offset: offset, Metadata: metadata}
}

// confirm notes that the coordinator has stored a snapshot, or has found the token of an empty one valid.
func (s *saveState) confirm(st peer.ShareState, now time.Duration) {
	s.checkAt = now + checkInterval
	if st.Sequence > s.saved {
		s.saved, s.savedAt, s.savedStart = st.Sequence, now, st.Offset
	}
}
