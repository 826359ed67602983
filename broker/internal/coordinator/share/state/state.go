// Package state is the stored form of a share group's progress in one partition.
//
// The group's committed offset is its first unfinished record, and that offset's metadata
// says which later records are unfinished. Whatever stores, copies or restores offsets thus
// carries the whole state, and a commit without metadata is a seek.
//
// The metadata is a prefix and the base64 of these unsigned varints:
//
//	start, next - start, orderedFrom + 1, savedAt
//	count, and for each holder: member u64, session u64
//	count, and for each run: gap, length - 1, deliveries << 3 | kind, and a holder's index or a wait
//	count, and for each parked key: key u64, from - start, records
//	lockMillis, unless it is 0
//
// Further sections may follow; see extension.go.
package state

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

const (
	prefix = "teralog.share.1:"

	// MaxRecords bounds the records in the runs of a State.
	MaxRecords = 4000
	// MaxParked bounds the parked keys of a State without an extension, and MaxBytes its metadata.
	MaxParked = 1000
	MaxBytes  = 256 << 10
	// MaxExtendedParked and MaxExtendedBytes are the bounds with one.
	MaxExtendedParked = 1 << 14
	MaxExtendedBytes  = 4 << 20
	// MaxReasonBytes bounds the reason of a run.
	MaxReasonBytes = 1 << 10
	// MaxFences exceeds the additions of partitions that a topic remembers.
	MaxFences = 64
)

// A Kind says what an unfinished record waits for.
type Kind uint8

// The kinds. Those from Rejected on wait only to become dead letters.
const (
	Available Kind = iota
	BackingOff
	Locked
	Rejected
	ReleasedLast // its last delivery was released
	ExpiredLast  // its last delivery was not acknowledged
	Deleted      // retention or a trim took it before it was finished
)

// Dead reports whether the record will not be delivered again.
func (k Kind) Dead() bool { return k >= Rejected }

// A Holder is a share session of a member.
type Holder struct {
	Member  uint64 // the hash of its id
	Session uint64 // random
}

// A Run is unfinished records with consecutive offsets and the same history.
type Run struct {
	First      wire.Offset
	Length     int32
	Deliveries int16
	Kind       Kind
	Holder     Holder // if Locked
	WaitMillis int64  // after State.SavedAt, if BackingOff

	// Key is the hash of the records' key, or 0. It is given where order depends on it although the
	// log may not be at hand: for failing and dead records of a strict queue, and before the last fence.
	Key    uint64
	Reason string // that the worker gave, if dead
}

// A ParkedKey stands for all records of a key from an offset up to State.Next. They
// are unfinished, and are in no run. Only the first may have been delivered.
type ParkedKey struct {
	Key     uint64 // its hash
	From    wire.Offset
	Records int64       // too high after compaction or retention
	End     wire.Offset // none lies at or after it; 0: unknown
	Exact   bool        // the last one is at End-1, and Records is not too low

	// The record at From has had Deliveries, and backs off until State.Clock reaches Due.
	Deliveries int16
	Due        int64

	// Waiting says that the key waits behind the dead letter of its record at Origin. That letter,
	// or a later one of the key, was written at LetterAt in the dead-letter topic.
	Waiting  bool
	Noticed  bool        // a letter says that records of the waiting key were deleted
	Origin   wire.Offset // -1: another record has taken its offset
	LetterAt wire.Offset
}

// Empty reports whether p is a waiting key with no record behind its letter. Its From means nothing.
func (p *ParkedKey) Empty() bool { return p.Waiting && p.Records == 0 }

// clip leaves a waiting key waiting, since its letter is in another log.
func (p *ParkedKey) clip(end wire.Offset) {
	if p.Waiting && p.Origin >= end {
		p.Origin = -1
	}
	switch {
	case p.From >= end:
		p.From, p.End, p.Records, p.Exact, p.Deliveries = 0, 0, 0, false, 0
	case p.End > end:
		p.End, p.Exact = end, false
	}
}

// A State lists the unfinished records below Next. All records from there on are unfinished.
type State struct {
	Next wire.Offset
	// OrderedFrom is the offset from which records have been handed out in order by key, or -1.
	OrderedFrom wire.Offset
	SavedAt     int64 // in milliseconds since the Unix epoch
	Runs        []Run // ascending
	Parked      []ParkedKey
	// LockMillis is the longest that a lock may last, whatever the group's setting has become.
	LockMillis int64

	// Clock is the time of the save, in milliseconds, on a clock of the queue that never steps.
	Clock int64
	// Fences ascend. The other partitions have no unfinished record of an era below Cleared.
	Fences  []Fence
	Cleared Era
}

// An Era is the time between two additions of partitions, in which a key has one partition.
// It is 0 at first, and then the number of partitions before the addition that began it.
type Era int32

// A Fence is the offset at which an era begins in a partition.
type Fence struct {
	Era  Era
	From wire.Offset
}

// EraAt returns the era of an offset.
func EraAt(fences []Fence, offset wire.Offset) Era {
	for _, f := range slices.Backward(fences) {
		if f.From <= offset {
			return f.Era
		}
	}
	return 0
}

// At returns the state of a group that continues at an offset.
func At(offset wire.Offset) State { return State{Next: offset, OrderedFrom: -1} }

// Start returns the offset below which all records are finished or have dead letters.
func (s *State) Start() wire.Offset {
	start := s.Next
	if len(s.Runs) > 0 {
		start = s.Runs[0].First
	}
	for _, p := range s.Parked {
		if !p.Empty() {
			start = min(start, p.From)
		}
	}
	return start
}

// Count returns the number of records in the runs whose kind matches.
func (s *State) Count(matches func(Kind) bool) (n int64) {
	for _, r := range s.Runs {
		if matches(r.Kind) {
			n += int64(r.Length)
		}
	}
	return n
}

// Undelivered returns how many records below Next the members have yet to finish.
func (s *State) Undelivered() int64 {
	n := s.Count(func(k Kind) bool { return !k.Dead() })
	for _, p := range s.Parked {
		n += p.Records
	}
	return n
}

// Clip forgets the offsets from end on, because other records will take them.
func (s *State) Clip(end wire.Offset) {
	s.Next, s.OrderedFrom = min(s.Next, end), min(s.OrderedFrom, end)
	s.Fences, s.Cleared = slices.DeleteFunc(s.Fences, func(f Fence) bool { return f.From >= end }), 0
	s.Parked = slices.DeleteFunc(s.Parked, func(p ParkedKey) bool { return p.From >= end && !p.Waiting })
	for i := range s.Parked {
		s.Parked[i].clip(end)
	}
	s.Runs = slices.DeleteFunc(s.Runs, func(r Run) bool { return r.First >= end })
	if n := len(s.Runs); n > 0 {
		last := &s.Runs[n-1]
		last.Length = int32(min(wire.Offset(last.Length), end-last.First))
	}
}

// Is reports whether an offset's metadata claims to be a state.
func Is(metadata string) bool { return strings.HasPrefix(metadata, prefix) }

// Clip limits a committed offset of any group, and its metadata, to a log that ends at end.
func Clip(offset wire.Offset, metadata string, end wire.Offset) (wire.Offset, string) {
	if !Is(metadata) {
		return min(offset, end), metadata
	}
	s := Decode(offset, metadata)
	if s.Next <= end {
		return offset, metadata
	}
	s.Clip(end)
	return s.Encode()
}
