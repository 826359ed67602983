package flush

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// A Mode says what an acknowledgement waits for; see repl.FlushMode.
type Mode uint8

// The flush modes, with the values of repl.FlushMode.
const (
	Async Mode = iota
	Interval
	Sync
)

// A Policy is a topic's flush settings; see repl.Settings.
type Policy struct {
	Mode  Mode
	Bytes int64         // how much may be unflushed; 0: the mode's default
	Every time.Duration // and for how long; likewise
}

// The defaults of Policy.
const (
	asyncBytes    = 64 << 20
	asyncEvery    = time.Second
	intervalBytes = 1 << 20
	intervalEvery = 100 * time.Millisecond
)

// A State tracks what is durable in one log. The partition's event loop owns it.
//
// It keeps no list of appends. Two times are enough: that of the oldest unflushed
// byte, and that of the oldest byte that the running flush does not cover.
type State struct {
	policy Policy      // with the defaults filled in
	phase  sched.Phase // when a continuously written async log is flushed

	end, flushed     wire.Offset      // exclusive; flushed ≤ end
	required         wire.Offset      // see Require
	deferred         wire.OffsetRange // see Defer
	written, durable int64            // bytes appended since the log was opened, and those known to be durable
	oldest           time.Duration    // when the first byte after durable was appended
	continuous       bool             // the last flush left newer appends unflushed
	wasRequired      bool             // the last flush was planned for a Require
	aligned          bool             // the directory merges flushes; see Scheduler.aligned
	retryAt          time.Duration    // after a shortage, no flush starts before

	running      bool          // a flush is planned and not yet collected; the fields below describe it
	background   bool          // nothing waits for it; the scheduler reads this
	mergeable    bool          // and it is due by age only; likewise
	plannedAt    time.Duration // when coveredEnd was set
	plannedEnd   wire.Offset   // end when it was planned; it covers at least that
	requestedEnd wire.Offset   // end when it was last extended, or plannedEnd
	coveredEnd   wire.Offset   // end when it last passed coveredEnd, or plannedEnd
	coveredBytes int64         // written at that time
	nextOldest   time.Duration // when the first byte after coveredBytes was appended
}

// NewState returns the state of a log that is durable up to its end.
func NewState(p Policy, phase sched.Phase, end wire.Offset) State {
	s := State{phase: phase, end: end, flushed: end}
	s.Configure(p)
	return s
}

// Configure changes the policy.
func (s *State) Configure(p Policy) {
	bytes, every := int64(asyncBytes), asyncEvery
	if p.Mode == Interval {
		bytes, every = intervalBytes, intervalEvery
	}
	if p.Bytes <= 0 {
		p.Bytes = bytes
	}
	if p.Every <= 0 {
		p.Every = every
	}
	s.policy = p
}

// SyncMode reports whether the policy is Sync.
func (s *State) SyncMode() bool { return s.policy.Mode == Sync }

// Require makes the log behave as in sync mode until it is flushed up to end.
func (s *State) Require(end wire.Offset) { s.required = max(s.required, end) }

// Required returns the greatest end that Require has got.
func (s *State) Required() wire.Offset { return s.required }

// Defer notes appended records that need a flush only when RequireDeferred says so.
func (s *State) Defer(from, to wire.Offset) {
	if s.deferred.To <= max(s.flushed, s.required) {
		s.deferred.From = from
	}
	s.deferred.To = to
}

// RequireDeferred is Require for the deferred records below an offset.
func (s *State) RequireDeferred(below wire.Offset) {
	if s.deferred.From < below {
		s.Require(min(s.deferred.To, below))
	}
}

// defersMuch reports whether a flush in the background would shorten the one that RequireDeferred will ask for.
func (s *State) defersMuch() bool {
	return s.deferred.To > s.flushed && s.written-s.durable >= largeFlushBytes
}

// expectsRequire reports whether a commit is likely to ask for a flush soon. It could not
// overtake a merged one, so such a log does not fall due with the aligned ones.
func (s *State) expectsRequire() bool { return s.wasRequired || s.deferred.To > s.flushed }

// OftenAwaited reports whether something is likely to wait for the next flush, which then goes through the journal.
func (s *State) OftenAwaited() bool { return s.policy.Mode != Async || s.expectsRequire() }

// Syncing reports whether only flushed records count at present.
func (s *State) Syncing() bool { return s.policy.Mode == Sync || s.flushed < s.required }

// End returns the log end offset.
func (s *State) End() wire.Offset { return s.end }

// Flushed returns the offset below which the log is durable.
func (s *State) Flushed() wire.Offset { return s.flushed }

// Written returns the bytes appended since the log was opened.
func (s *State) Written() int64 { return s.written }

// Oldest returns when the oldest unflushed byte was appended, if there is one.
func (s *State) Oldest() time.Duration { return s.oldest }

// Running reports whether a flush is planned and not yet collected.
func (s *State) Running() bool { return s.running }

// appended records an append of n bytes that moved the log end to end.
func (s *State) appended(end wire.Offset, n int64, now mem.Now) {
	if s.written == s.durable {
		s.oldest = now.Mono
	}
	if s.running && s.written == s.coveredBytes {
		s.nextOldest = now.Mono
	}
	s.end = end
	s.written += n
}

// Counted returns the offset below which this replica counts towards the high watermark.
func (s *State) Counted() wire.Offset {
	if s.Syncing() && !mem.Mutant("ack before fsync") {
		return s.flushed
	}
	return s.end
}

// MayAck reports whether the local disk allows the acknowledgement of a write,
// given End and Written just after it.
//
// Interval mode allows it while everything acknowledged and unflushed stays within
// the policy. A stalled flush therefore stops acks instead of widening the loss.
func (s *State) MayAck(end wire.Offset, written int64, now mem.Now) bool {
	switch {
	case end <= s.flushed || s.policy.Mode == Async:
		return true
	case s.policy.Mode == Sync:
		return mem.Mutant("ack before fsync")
	}
	return written-s.durable <= s.policy.Bytes && now.Mono-s.oldest <= s.policy.Every
}

// Plan reports whether a flush is due. If so it counts as running, and the caller
// must start it after leaving the event loop. Otherwise next is when to ask again,
// or 0. awaited says that something waits for the flush.
func (s *State) Plan(awaited bool, now mem.Now) (due bool, next time.Duration) {
	awaited = awaited || s.flushed < s.required
	at, ok := s.due(awaited)
	if !ok {
		return false, 0
	}
	if at = max(at, s.retryAt); at > now.Mono {
		return false, at
	}
	s.start(awaited)
	s.plannedAt = now.Mono
	return true, 0
}

// due returns the latest start of the next flush, which may be in the past. ok is
// false if none is needed or one is running.
//
// Interval mode starts at half of its limits, so that a healthy disk finishes before
// an ack has to wait. Async mode starts when a byte reaches the age limit, and from
// then on at the log's phase. Aligned logs all have the same phase, except that one
// which expects a commit waits for the age limit: at any phase it would join the merger.
func (s *State) due(awaited bool) (at time.Duration, ok bool) {
	if s.running || s.written == s.durable {
		return 0, false
	}
	unflushed := s.written - s.durable
	switch {
	case s.policy.Mode == Sync || awaited || s.defersMuch():
		return s.oldest, true
	case s.policy.Mode == Interval && unflushed < s.policy.Bytes/2:
		return s.oldest + s.policy.Every/2, true
	case s.policy.Mode == Async && unflushed < s.policy.Bytes && s.aligned && !s.expectsRequire():
		return sched.Phase(0).Last(s.oldest+s.policy.Every, s.policy.Every), true
	case s.policy.Mode == Async && unflushed < s.policy.Bytes && !s.aligned && s.continuous:
		return s.phase.Last(s.oldest+s.policy.Every, s.policy.Every), true
	case s.policy.Mode == Async && unflushed < s.policy.Bytes:
		return s.oldest + s.policy.Every, true
	}
	return s.oldest, true
}

// largeFlushBytes is the size above which a scheduled flush is worth waiting for.
const largeFlushBytes = 1 << 20

// LargeFlushDue reports whether a log that was clean will have a large background
// flush within the given time. A checkpoint is cheaper after it.
func (s *State) LargeFlushDue(within time.Duration) bool {
	return s.policy.Mode == Async && !s.continuous && s.policy.Every <= within && s.written-s.durable > largeFlushBytes
}

// start records that a flush is planned.
func (s *State) start(awaited bool) {
	if s.running {
		panic(fmt.Sprintf("BUG: a second flush of one log at offset %d, the first at %d", s.end, s.coveredEnd))
	}
	s.running = true
	s.wasRequired = s.flushed < s.required
	s.background = s.policy.Mode == Async && !awaited
	s.mergeable = s.background && s.written-s.durable < s.policy.Bytes && !s.defersMuch()
	s.plannedEnd, s.requestedEnd = s.end, s.end
	s.coveredEnd, s.coveredBytes = s.end, s.written
}

// wantsExtension reports whether something waits for appends that the running flush need not cover.
func (s *State) wantsExtension() bool {
	awaited := min(s.required, s.end)
	if s.policy.Mode == Sync {
		awaited = s.end
	}
	return s.running && !s.background && awaited > s.requestedEnd
}

// done records that the running flush made the offsets below to durable. It may
// have covered more than was planned.
func (s *State) done(to wire.Offset) {
	if !s.running || to < s.plannedEnd || to > s.end {
		panic(fmt.Sprintf("BUG: flushed to offset %d; running %t, asked for at %d, log ends at %d", to, s.running, s.plannedEnd, s.end))
	}
	s.advance(to)
	s.running = false
}

// advance records that the running flush has made the offsets below to durable so far.
// It reports whether that includes coveredEnd, which then moves to the log end.
func (s *State) advance(to wire.Offset) (covered bool) {
	s.flushed = to
	s.continuous = to < s.end
	switch {
	case to < s.coveredEnd:
		return false
	case s.continuous: // the byte count at offset to is unknown, so use its lower bound
		s.durable, s.oldest = s.coveredBytes, s.nextOldest
	default:
		s.durable = s.written
	}
	s.coveredEnd, s.coveredBytes = s.end, s.written
	return true
}
