package console

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// The states of a record in a group.
const (
	stateNotYet         = "not_yet"
	stateLocked         = "locked"
	stateBackingOff     = "backing_off"
	stateRetrying       = "retrying"
	stateBehindRecord   = "behind_record"
	stateBehindLetter   = "behind_letter"
	stateBecomingLetter = "becoming_letter"
	stateDeadLetter     = "dead_letter"
	stateRedriven       = "redriven"
	stateDiscarded      = "discarded"
	stateMaybeDiscarded = "passed_or_discarded"
	stateFiltered       = "filtered" // it does not match the queue's current filter
	stateAccepted       = "accepted"
	statePassed         = "passed" // the group is beyond it, and no more is known
)

// filterable are the states that do not show that a record has been delivered.
var filterable = []string{stateNotYet, stateBehindRecord, stateBehindLetter, statePassed, stateAccepted}

// A recordState is what a group has made of a record.
type recordState struct {
	State      string       `json:"state"`
	Deliveries int16        `json:"deliveries,omitempty"`
	Due        int64        `json:"due,omitempty"`    // Unix milliseconds
	Behind     *wire.Offset `json:"behind,omitempty"` // the record whose letter it waits for
	Retry      *recordState `json:"retry,omitempty"`  // of its copy in the retry topic
}

// A foundRecord is what a timeline's searches have learned of a record.
type foundRecord struct {
	partition  int32
	offset     wire.Offset
	key        uint64 // its queue.Hash
	appendTime int64
	previous   wire.Offset // the record of its key before it; -1: none was found
	retry      wire.Offset // its copy in the group's retry topic; -1: none was found
	letter     wire.Offset // its last copy in the dead-letter topic; -1: none was found

	delayed  bool // the group has a delayed retry of it
	aborted  bool
	filtered bool // the queue's filter rules it out
	doubtful bool // the outcome of its transaction is unknown, or a search was incomplete
}

// A progress is a group's stored state in a partition. That of a consumer group has only Next.
type progress struct {
	state.State
	queue bool
}

func progressOf(o wire.GroupOffset) progress {
	return progress{state.Decode(o.Offset, o.Metadata), state.Is(o.Metadata)}
}

func (p *progress) runOf(offset wire.Offset) *state.Run {
	i := slices.IndexFunc(p.Runs, func(r state.Run) bool { return r.First <= offset && offset < r.First+wire.Offset(r.Length) })
	if i < 0 {
		return nil
	}
	return &p.Runs[i]
}

// parkedKey returns the zero value for a key that is not parked.
func (p *progress) parkedKey(key uint64) state.ParkedKey {
	if i := slices.IndexFunc(p.Parked, func(k state.ParkedKey) bool { return k.Key == key }); i >= 0 {
		return p.Parked[i]
	}
	return state.ParkedKey{}
}

func parkedAt(k state.ParkedKey, offset wire.Offset) bool {
	return k.Key != 0 && !k.Empty() && k.From <= offset
}

// stateOf returns statePassed for a record that is finished in this partition, in whatever way.
func (p *progress) stateOf(r foundRecord, now int64) recordState {
	run, key := p.runOf(r.offset), p.parkedKey(r.key)
	switch {
	case run == nil && r.offset < p.Next && !parkedAt(key, r.offset):
		return recordState{State: statePassed}
	case run != nil && run.Kind.Dead():
		return recordState{State: stateBecomingLetter, Deliveries: run.Deliveries}
	case run != nil && run.Kind == state.Locked:
		return recordState{State: stateLocked, Deliveries: run.Deliveries}
	case run == nil && r.aborted: // the queue may never hand it out
		return recordState{State: stateNotYet}
	case key.Waiting && key.Origin < 0:
		return recordState{State: stateBehindLetter}
	case key.Waiting:
		return recordState{State: stateBehindLetter, Behind: &key.Origin}
	case run != nil && run.Deliveries > 0:
		return p.released(run.Deliveries, run.WaitMillis, now)
	case key.Deliveries > 0 && key.From == r.offset:
		return p.released(key.Deliveries, key.Due-p.Clock, now)
	case parkedAt(key, r.offset-1) || p.blocked(r):
		return recordState{State: stateBehindRecord}
	}
	return recordState{State: stateNotYet}
}

// released compares with the time, because a back-off stays in the state until the next delivery.
func (p *progress) released(deliveries int16, waitMillis, now int64) recordState {
	if due := p.SavedAt + waitMillis; waitMillis > 0 && due > now {
		return recordState{State: stateBackingOff, Deliveries: deliveries, Due: due}
	}
	return recordState{State: stateRetrying, Deliveries: deliveries}
}

// blocked reports whether r waits for an earlier record that is not parked. Few runs name their key, so
// it also goes by the record that the search has found before r.
func (p *progress) blocked(r foundRecord) bool {
	if p.OrderedFrom < 0 || r.key == 0 {
		return false
	}
	if before := p.runOf(r.previous); r.previous >= p.Next || before != nil && !before.Kind.Dead() {
		return true
	}
	return slices.ContainsFunc(p.Runs, func(run state.Run) bool { return run.Key == r.key && run.First < r.offset })
}

// A groupHistory is what a group has stored about one partition of a topic.
type groupHistory struct {
	topic           string
	source, retries progress
	discards        handlertopic.Discards
	lettersFrom     wire.Offset // earlier letters have been moved, and stay in their topic until the redrive ends
	hidesFailures   bool        // it writes no dead letters, or the caller may not read them
}

// stateOf takes the time in Unix milliseconds.
func (h *groupHistory) stateOf(r foundRecord, now int64) recordState {
	s := h.source.stateOf(r, now)
	if r.retry >= 0 {
		s.Retry = new(h.retries.stateOf(foundRecord{offset: r.retry, key: r.key, previous: -1}, now))
	}
	retrying := r.delayed || s.Retry != nil && s.Retry.State != statePassed
	switch {
	case h.source.queue && s.State != statePassed: // any copy is from before a seek
	case r.letter >= h.lettersFrom:
		s.State = stateDeadLetter
	case retrying && h.source.queue:
		s.State = stateRedriven
	case retrying:
		s.State = stateRetrying
	case s.State == statePassed:
		s.State = h.outcome(r)
	}
	if r.filtered && s.Deliveries == 0 && slices.Contains(filterable, s.State) {
		return recordState{State: stateFiltered}
	}
	return s
}

// outcome returns the state of a finished record of which no unfinished copy was found.
func (h *groupHistory) outcome(r foundRecord) string {
	possible, certain := h.discards.Find(h.topic, r.partition, r.offset, r.appendTime)
	switch key := h.source.parkedKey(r.key); {
	case certain:
		return stateDiscarded
	case key.Waiting && key.Origin == r.offset && r.retry < 0:
		return stateDeadLetter
	case possible:
		return stateMaybeDiscarded
	case !h.source.queue || h.hidesFailures || r.aborted || r.doubtful:
		return statePassed
	case r.letter >= 0: // it may have been moved after the searches
		return statePassed
	}
	return stateAccepted
}
