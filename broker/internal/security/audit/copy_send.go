package audit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// Responses wait for wantedCopies. Trying only maxTargets bounds the wait of an isolated broker.
	wantedCopies, maxTargets = 2, 4
	// A target that takes longer than copyTimeout is out of sync. The last one gets lastCopyTimeout.
	copyTimeout, lastCopyTimeout = 250 * time.Millisecond, time.Second
	probeInterval                = 500 * time.Millisecond
	maxCopyRequestBytes          = 1 << 20
)

var errSlowCopy = errors.New("no response in time")

// A copySender sends the logs of the batches to other brokers, so that they outlast this one's disk.
// Each sync begins a round, which ends once the targets that are in sync have its events.
type copySender struct {
	timer   *work.Task
	failing atomic.Bool // there are targets, and none is in sync

	mu       sync.Mutex
	image    *coord.Image // that the targets were chosen from
	targets  []*copyTarget
	round    int64
	open     []*eventLog
	pending  []copyRound // oldest first; the time-outs bound them
	alone    bool        // the cluster has no other broker, or only new ones that are starting; no copy is required
	closed   bool
	uncopied int64 // rounds that ended without a copy, although the cluster has other brokers
}

type copyRound struct {
	number   int64
	sealed   []*eventLog
	required gateSet   // fail unless a target has the events
	result   copyState // once it has ended
	done     func(copyState)
}

// A copyTarget is a broker that gets copies. It has at most one request in flight.
type copyTarget struct {
	node       wire.NodeID
	epoch      int64 // of its registration
	reluctance reluctance

	process  wire.UUID           // that has responded last
	probe    bool                // send a request even if it lacks nothing
	sizes    map[*eventLog]int64 // of its copies
	round    int64               // the last whose events it has
	inFlight bool
	retry    bool // the last request lost its connection, and is repeated once
	sentAt   time.Duration
	behind   bool          // requests have been sent since it last completed a round
	since    time.Duration // the first of those
	err      error         // why it is out of sync, so that no round waits for it
	failedAt time.Duration // since when
}

type copyCall struct {
	to    *copyTarget
	round int64
	parts []peer.AuditPart
	logs  []*eventLog // by part
	ends  []int64     // their sizes, which complete the round
}

func (s *copySender) timeout(to *copyTarget) time.Duration {
	substitute := func(other *copyTarget) bool { return other != to && other.err == nil && other.reluctance <= avoided }
	if slices.ContainsFunc(s.targets, substitute) {
		return copyTimeout
	}
	return lastCopyTimeout
}

func (to *copyTarget) fail(err error, now time.Duration) {
	if to.err == nil {
		to.failedAt = now
	}
	to.err = err
}

// step returns the requests to send, the rounds that have ended, and when to call it again (0: on an event).
func (s *copySender) step(now time.Duration) (calls []copyCall, ended []copyRound, next time.Duration) {
	for _, to := range s.targets {
		if to.err == nil && to.behind && now >= to.since+s.timeout(to) {
			to.fail(errSlowCopy, now)
		}
		responded := to.process != (wire.UUID{})
		if to.err == nil && responded || to.err != nil && (responded || to.reluctance == willing) && now-to.failedAt > overdueAfter {
			s.alone = false
		}
	}
	wakeAt := func(at time.Duration) { next = min(cmp.Or(next, at), at) }
	targets, inSync := s.inUse()
	s.failing.Store(len(targets) > 0 && inSync == 0 && !s.alone)
	for _, spare := range s.targets[len(targets):] {
		if !spare.inFlight { // nothing probes it, so it must not keep an old failure
			spare.err, spare.behind, spare.retry = nil, false, false
		}
	}
	finished := s.round
	for _, to := range targets {
		mayCatchUp := to.round < s.round && (to.err == nil || to.err == errSlowCopy)
		probeDue := (to.err != nil || to.probe) && now >= to.sentAt+probeInterval
		if !to.inFlight && (mayCatchUp || probeDue || to.retry) {
			calls = s.appendCall(calls, to, now)
		}
		switch {
		case to.err == nil && to.behind:
			finished = min(finished, to.round)
			wakeAt(to.since + s.timeout(to))
		case to.err != nil && !to.inFlight:
			wakeAt(to.sentAt + probeInterval)
		}
	}
	n := 0
	for n < len(s.pending) && s.pending[n].number <= finished {
		s.end(&s.pending[n])
		n++
	}
	ended = slices.Clone(s.pending[:n])
	s.pending = slices.Delete(s.pending, 0, n)
	return calls, ended, next
}

// end sets the result of r. Its gates fail under the lock, since the latch of a later round may open them.
func (s *copySender) end(r *copyRound) {
	needsCopy := !s.alone && (len(s.targets) > 0 || s.closed)
	if needsCopy && !slices.ContainsFunc(s.targets, func(to *copyTarget) bool { return to.round >= r.number }) {
		r.result = notCopied
		r.required.fail()
		s.uncopied++
	}
}

// changed reacts to a new image, in which a target may have returned or left.
func (s *copySender) changed(image *coord.Image, self wire.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	others := hasOthers(image, self)
	if !others {
		s.choose(image, self)
	}
	hasEvents := slices.ContainsFunc(s.open, func(l *eventLog) bool { return len(l.from(0)) > 0 })
	if others && (hasEvents || s.alone) || s.failing.Load() {
		s.timer.Wake()
	}
}

// appendCall adds the next request for a target, unless it is in sync and lacks nothing.
func (s *copySender) appendCall(calls []copyCall, to *copyTarget, now time.Duration) []copyCall {
	var logs []*eventLog
	for _, r := range s.pending {
		logs = append(logs, r.sealed...)
	}
	logs = append(logs, s.open...)
	maps.DeleteFunc(to.sizes, func(l *eventLog, _ int64) bool { return !slices.Contains(logs, l) })
	call, room := copyCall{to: to, round: s.round}, maxCopyRequestBytes
	for _, l := range logs {
		if rest := l.from(to.sizes[l]); len(rest) > 0 {
			part := peer.AuditPart{Stream: l.id.stream, Number: l.id.number, Offset: to.sizes[l], Data: rest[:min(room, len(rest))]}
			room -= len(part.Data)
			call.parts = append(call.parts, part)
			call.logs = append(call.logs, l)
			call.ends = append(call.ends, part.Offset+int64(len(rest)))
		}
	}
	if len(call.parts) == 0 && to.err == nil && !to.probe && !to.retry {
		to.round, to.behind = s.round, false
		return calls
	}
	if !to.behind {
		to.behind, to.since = true, now
	}
	to.inFlight, to.sentAt, to.probe = true, now, false
	return append(calls, call)
}

func (s *copySender) answered(call copyCall, resp *peer.CopyAuditResponse, err error, now time.Duration) {
	to, sizes := call.to, resp.Sizes
	to.inFlight = false
	if err == nil && len(sizes) != len(call.parts) {
		err = wire.CodeInvalidRequest
	}
	// Only a request shows that the target has closed an idle connection.
	to.retry = !to.retry && to.err == nil && (errors.Is(err, wire.ErrNotSent) || errors.Is(err, wire.ErrConnLost))
	if to.retry {
		return
	}
	if err != nil {
		to.fail(err, now)
		return
	}
	if to.err != nil {
		to.err = errSlowCopy
	}
	complete := true
	if to.process != resp.Incarnation && len(to.sizes) > 0 { // it has restarted
		clear(to.sizes)
		to.round, complete = 0, false
	}
	to.process = resp.Incarnation
	for i, l := range call.logs {
		to.sizes[l] = max(sizes[i], 0)
		complete = complete && sizes[i] >= call.ends[i]
	}
	if complete {
		to.round, to.behind = call.round, false
	}
	if complete && now-to.sentAt < s.timeout(to) {
		to.err = nil
	}
}

// begin adds a round for the events that the logs have now. An open log may be nil. The recorder's lock
// orders the rounds, and sendCopies must follow. done runs within a few seconds, whatever the other brokers do.
func (s *copySender) begin(sealed, open []*eventLog, required gateSet, done func(copyState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.round++
	s.open = open
	s.pending = append(s.pending, copyRound{number: s.round, sealed: sealed, required: required, done: done})
}

func (t *Trail) sendCopies() {
	s := &t.sender
	s.mu.Lock()
	s.choose(t.Image(), t.Node)
	calls, ended, next := s.step(t.Now().Mono)
	if next != 0 {
		s.timer.WakeAt(next)
	}
	s.mu.Unlock()
	for _, call := range calls {
		resp := new(peer.CopyAuditResponse)
		t.Peers.Call(call.to.node, peernet.Audit, &peer.CopyAuditRequest{Origin: t.Node, Parts: call.parts}, resp, func(err error) {
			s.mu.Lock()
			s.answered(call, resp, err, t.Now().Mono)
			s.mu.Unlock()
			t.sendCopies()
		})
	}
	for _, r := range ended {
		r.done(r.result)
	}
}

// abandonCopies ends all rounds, now and later, since the timers stop with the broker.
func (t *Trail) abandonCopies() {
	s := &t.sender
	s.mu.Lock()
	s.closed, s.targets = true, nil
	s.mu.Unlock()
	t.sendCopies()
}

// copyFailure says why this broker has no target in sync, or has long had too few. It is empty otherwise.
func (t *Trail) copyFailure() string {
	s := &t.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	targets, inSync := s.inUse()
	for _, to := range targets {
		if to.err == nil {
			continue
		}
		cause := fmt.Sprintf("node %d cannot copy its newest audit events to node %d: %v", t.Node, to.node, to.err)
		if s.failing.Load() {
			return cause + "; with no other copy, it refuses any audited read or write"
		}
		if inSync < wantedCopies && t.Image().Broker(to.node).Active() && t.Now().Mono-to.failedAt > overdueAfter {
			return cause
		}
	}
	return ""
}
