package shard

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxMailbox     = 1 << 14 // requests per shard
	loadChunkBytes = 1 << 20 // replayed per turn
	maxLoadPause   = 250 * time.Millisecond
	loadRetryPause = 5 * time.Second // after the log could not be replayed
)

var (
	errNotCoordinator = wire.Errorf(wire.CodeNotCoordinator, "this broker does not lead the coordinator shard")
	errLoading        = wire.Errorf(wire.CodeCoordinatorLoading, "the coordinator is replaying its log")
	errUncommitted    = wire.Errorf(wire.CodeCoordinatorUnavailable, "the coordinator cannot commit or load its log")
	errBusy           = &wire.Error{Code: wire.CodeBusy, Message: "the coordinator's queue is full", RetryAfter: 100 * time.Millisecond}
)

// A message is a request, or a callback that belongs to one Shard.
type message struct {
	run   func(Machine)
	fail  func(error) // of a request
	shard *Shard      // of a callback
}

// A slot is the mailbox of one partition. It outlives the machines it loads.
type slot struct {
	*Config
	partition  int32
	newMachine func(*Shard) Machine
	closed     *atomic.Bool
	wake       func()
	seenTerm   atomic.Int32           // term() in the last turn
	appending  atomic.Int32           // batches in flight, perhaps of a discarded machine
	outage     atomic.Pointer[outage] // nil while serving or following

	mu      sync.Mutex
	mailbox []message

	// These belong to turn.
	taken        []message
	shard        *Shard // nil: not leading, or waiting for the log to be committed
	loadTimer    mem.Timer
	loadPause    time.Duration
	loadAfter    time.Duration
	waitingSince time.Duration // for a committed log, while loadPause is not 0
	standby      standby
}

func newSlot(c *Config, partition int32, closed *atomic.Bool, newMachine func(*Shard) Machine) *slot {
	s := &slot{Config: c, partition: partition, closed: closed, newMachine: newMachine}
	s.seenTerm.Store(int32(wire.NoEpoch))
	s.wake = c.NewTask(s.turn)
	s.loadTimer.F = s.wake
	return s
}

// term returns the epoch in which this broker should coordinate, or NoEpoch.
func (s *slot) term() wire.Epoch {
	if st := s.Topic.State(s.partition); st.Leader && !s.closed.Load() {
		return st.Epoch
	}
	return wire.NoEpoch
}

// push refuses only requests. Callbacks are bounded by the work that was admitted.
func (s *slot) push(m message) {
	s.mu.Lock()
	full := m.fail != nil && len(s.mailbox) >= maxMailbox
	if !full {
		s.mailbox = append(s.mailbox, m)
	}
	s.mu.Unlock()
	if full {
		m.fail(errBusy)
		return
	}
	s.wake()
}

func (s *slot) turn() {
	finished := false
	defer func() {
		if !finished { // a panic may have left the machine half changed
			s.loadAfter = s.Now().Mono + time.Second
			s.unload(errors.New("internal error"))
		}
	}()
	leading := s.followLeadership()
	s.mu.Lock()
	s.taken, s.mailbox = append(s.taken, s.mailbox...), nil
	s.mu.Unlock()
	for len(s.taken) > 0 {
		m := s.taken[0]
		s.taken = s.taken[1:]
		s.deliver(m, leading)
	}
	s.taken = nil
	if s.shard != nil {
		s.shard.flush()
	}
	finished = true
}

func (s *slot) followLeadership() (leading bool) {
	term := s.term()
	for s.seenTerm.Swap(int32(term)) != int32(term) {
		term = s.term() // a Refresh may have compared with the old value
	}
	if s.shard != nil && s.shard.epoch != term {
		s.unload(errors.New("leadership moved"))
	}
	if term == wire.NoEpoch {
		s.loadPause = 0
		s.outage.Store(nil)
		s.followLog()
		return false
	}
	if s.shard == nil {
		s.outage.CompareAndSwap(nil, &outage{since: s.Now().Mono})
		s.beginLoad(term)
	}
	if s.shard != nil && !s.shard.started {
		s.continueLoad()
	}
	return true
}

func (s *slot) deliver(m message, leading bool) {
	switch o := s.outage.Load(); {
	case m.shard != nil:
		if m.shard == s.shard {
			m.run(s.shard.machine)
		}
	case !leading:
		m.fail(errNotCoordinator)
	case o != nil && o.err != nil:
		m.fail(s.refusal(o))
	case s.shard == nil && s.loadPause > 0 && s.Now().Mono-s.waitingSince >= cutOffAfter:
		m.fail(errUncommitted) // clients should look for another coordinator
	case s.shard == nil || !s.shard.started:
		m.fail(errLoading)
	case s.shard.congested():
		m.fail(errBusy)
	default:
		m.run(s.shard.machine)
	}
}

// beginLoad waits until the whole log is committed, because an earlier leader
// may have acknowledged records above this replica's high watermark.
func (s *slot) beginLoad(term wire.Epoch) {
	idle, now := s.appending.Load() == 0, s.Now().Mono
	st := s.Topic.State(s.partition)
	if o := s.outage.Load(); o.damaged() && !st.Damaged { // repaired or skipped
		s.loadAfter = 0
		s.outage.Store(&outage{since: now})
	}
	if !idle || !st.Ready || st.Epoch != term || now < s.loadAfter {
		if s.loadPause == 0 {
			s.waitingSince = now
		}
		s.loadPause = min(2*s.loadPause+time.Millisecond, maxLoadPause)
		s.Wheel.Set(&s.loadTimer, now+s.loadPause)
		return
	}
	s.loadPause = 0
	s.shard = s.takeStandby(st)
	s.shard.epoch, s.shard.committed, s.shard.end = term, st.End, st.End
}

// replayChunk passes the next committed records to the machine.
func (s *Shard) replayChunk() (err error) {
	var replayErr error
	s.replayed, err = s.Read(s.replayed, loadChunkBytes, func(offset wire.Offset, r Record) bool {
		replayErr = s.machine.Replay(offset, r)
		return replayErr == nil
	})
	return errors.Join(err, replayErr)
}

func (s *slot) continueLoad() {
	shard := s.shard
	if err := shard.replayChunk(); err != nil {
		s.Log.Error("cannot load a coordinator shard", "kind", s.Kind, "part", s.partition, "offset", shard.replayed, "err", err)
		s.loadAfter = s.Now().Mono + loadRetryPause
		s.outage.Store(&outage{s.outage.Load().since, err})
		s.unload(err)
		return
	}
	if shard.replayed < shard.committed {
		s.wake()
		return
	}
	shard.started = true
	shard.machine.Start()
	s.outage.Store(nil)
}

// unload discards the machine. The next turn loads another if this broker still leads.
func (s *slot) unload(cause error) {
	defer s.wake()
	if shard := s.shard; shard != nil {
		s.shard = nil
		shard.close(wire.Errorf(wire.CodeCoordinatorUnavailable, "%s coordinator %d: %v", s.Kind, s.partition, cause))
	}
}
