package dataplane

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

const (
	// maxWatches bounds the partitions in all sessions of a broker.
	maxWatches = 1 << 20
	// Sessions reserve watches in blocks, so most fetches leave the shared budget alone.
	watchBlock = 64
)

var (
	errSessionLost        = wire.Errorf(wire.CodeConflict, "the fetch session is unknown or in use; start a new one")
	errSessionsFull error = &wire.Error{Code: wire.CodeBusy, Message: "fetch sessions hold too many partitions", Limit: wire.LimitParked}
)

// A Session remembers the partitions in which a consumer has caught up, so that
// a fetch costs time only for those that change. It serves one fetch at a time.
//
// A partition that changes leaves the session and joins the current or the next
// fetch. When a fetch completes, its caught-up partitions enter the session.
type Session struct {
	budget   *mem.Budget
	starting []*watch // belongs to detach

	mu        sync.Mutex
	sequence  uint32 // of the last request
	fetch     *Fetch // in progress
	watches   map[wire.PartitionID]*watch
	changed   []*watch // woken, oldest first; may hold replaced watches
	spare     []*watch // for reuse: neither waiting nor in changed
	reserved  int      // from budget
	closed    bool
	recheckAt time.Duration // see replicaRecheck
}

// A watch waits for records behind one position.
type watch struct {
	repl.Waiter
	partition *repl.Partition // only until it waits
	position  wire.FetchPartition
	following bool
}

func partitionOf(q wire.FetchPartition) wire.PartitionID {
	return wire.PartitionID{Topic: q.Topic, Partition: q.Partition}
}

// NewSession returns an empty session, which the caller must close.
func (d *Plane) NewSession() *Session {
	return &Session{budget: d.watches, watches: map[wire.PartitionID]*watch{}}
}

// Attach makes the next Plane.Fetch of f a request in s. Sequence numbers begin
// at 1. The positions of f replace any that s holds for the same partitions.
func (s *Session) Attach(f *Fetch, sequence uint32) error {
	if s == nil {
		return errSessionLost
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.fetch != nil || sequence != s.sequence+1 {
		return errSessionLost
	}
	if need := len(s.watches) + len(s.changed) + len(f.Positions); need > s.reserved {
		if need > 2*wire.MaxCount || !s.budget.TryTake(int64(need+watchBlock-s.reserved)) {
			return errSessionsFull
		}
		s.reserved = need + watchBlock
	}
	for _, q := range f.Positions {
		s.remove(partitionOf(q))
	}
	s.sequence, s.fetch = sequence, f
	f.session, f.maxPositions = s, min(len(f.Positions)+wire.MaxSessionResults, wire.MaxCount)
	return nil
}

// Watches reports whether s holds a position in a partition.
func (s *Session) Watches(id wire.PartitionID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.watches[id] != nil
}

// Forget stops watching a partition.
func (s *Session) Forget(id wire.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(id)
}

func (s *Session) remove(id wire.PartitionID) {
	if w := s.watches[id]; w != nil {
		if w.Cancel() { // otherwise it is in changed, or on its way there
			s.spare = append(s.spare, w)
		}
		delete(s.watches, id)
	}
}

// collect moves changed partitions into f and reports whether f may still wait.
func (s *Session) collect(f *Fetch, now time.Duration) (mayWait bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now >= s.recheckAt {
		s.recheckAt = now + replicaRecheck
		s.recheck(f)
	}
	n := 0
	for ; n < len(s.changed) && len(f.Positions) < f.maxPositions; n++ {
		w := s.changed[n]
		if id := partitionOf(w.position); s.watches[id] == w {
			delete(s.watches, id)
			f.Positions = append(f.Positions, w.position)
		}
	}
	s.spare = append(s.spare, s.changed[:n]...)
	s.changed = slices.Delete(s.changed, 0, n)
	return !s.closed && len(s.changed) == 0
}

// StopRechecks is for a caller that reads only from leaders, and closes s when one changes or the metadata is stale.
func (s *Session) StopRechecks() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recheckAt = math.MaxInt64
}

// recheck counts the partitions as changed whose replica no longer serves.
func (s *Session) recheck(f *Fetch) {
	for _, w := range s.watches {
		if !w.served(f) && w.Cancel() {
			s.changed = append(s.changed, w)
		}
	}
}

func (w *watch) served(f *Fetch) bool {
	id := partitionOf(w.position)
	if w.following {
		return f.plane.follower(f.plane.Image(), id, f.Rack) != nil
	}
	_, err := f.plane.Partition(id)
	return err == nil
}

// detach watches the caught-up partitions of f. It must precede the response,
// which the next request may follow at once.
func (s *Session) detach(f *Fetch) {
	s.addWatches(f)
	for _, w := range s.starting {
		if w.partition.Await(&w.Waiter) != nil { // may call Wake, so it runs outside the lock
			s.wake(w)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.starting {
		w.partition = nil
		if s.closed {
			w.Cancel()
			continue
		}
		s.remove(partitionOf(w.position))
		s.watches[partitionOf(w.position)] = w
	}
	clear(s.starting)
	s.starting, s.fetch, f.session = s.starting[:0], nil, nil
}

// addWatches fills s.starting for the caught-up partitions of f.
func (s *Session) addWatches(f *Fetch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range f.Results {
		if r := &f.Results[i]; r.CaughtUp(f.ReadCommitted) {
			w := s.newWatch()
			w.partition, w.position, w.following, w.From = f.partitions[i], f.Positions[i], f.follows(i), r.Committed
			s.starting = append(s.starting, w)
		}
	}
}

// newWatch needs s.mu.
func (s *Session) newWatch() *watch {
	if last := len(s.spare) - 1; last >= 0 {
		w := s.spare[last]
		s.spare = s.spare[:last]
		return w
	}
	w := new(watch)
	w.Wake = func() { s.wake(w) }
	return w
}

func (s *Session) wake(w *watch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = append(s.changed, w)
	if s.fetch != nil {
		s.fetch.wake()
	}
}

// Close frees the session and completes its waiting fetch. s may be nil or closed.
func (s *Session) Close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.watches {
		w.Cancel()
	}
	if s.fetch != nil {
		s.fetch.wake()
	}
	if s.reserved > 0 {
		s.budget.Give(int64(s.reserved))
	}
	s.closed, s.fetch, s.watches, s.changed, s.reserved = true, nil, nil, nil, 0
	s.spare = nil
}
