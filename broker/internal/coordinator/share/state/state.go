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
package state

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

const (
	prefix = "teralog.share.1:"

	// MaxRecords bounds the records in the runs of a State, and MaxParked its parked keys.
	MaxRecords = 4000
	MaxParked  = 1000
	// MaxBytes bounds the metadata of such a State.
	MaxBytes = 256 << 10
)

// A Kind says what an unfinished record waits for.
type Kind uint8

// The kinds. The last three wait only to become dead letters.
const (
	Available Kind = iota
	BackingOff
	Locked
	Rejected
	ReleasedLast // its last delivery was released
	ExpiredLast  // its last delivery was not acknowledged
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
}

// A ParkedKey stands for all records of a key from an offset up to State.Next. They
// are unfinished, have not been delivered, and are in no run.
type ParkedKey struct {
	Key     uint64 // its hash
	From    wire.Offset
	Records int64 // for the lag; too high after compaction or retention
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
}

// At returns the state of a group that continues at an offset.
func At(offset wire.Offset) State { return State{Next: offset, OrderedFrom: -1} }

// Start returns the offset below which all records are finished.
func (s *State) Start() wire.Offset {
	start := s.Next
	if len(s.Runs) > 0 {
		start = s.Runs[0].First
	}
	for _, p := range s.Parked {
		start = min(start, p.From)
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
	s.Parked = slices.DeleteFunc(s.Parked, func(p ParkedKey) bool { return p.From >= end })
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

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

// Encode returns the offset and the metadata to commit.
func (s *State) Encode() (wire.Offset, string) {
	start := s.Start()
	var holders []byte
	indexes := map[Holder]int{}
	runs, end := make([]byte, 0, 4*len(s.Runs)), start
	for _, r := range s.Runs {
		runs = appendNumbers(runs, int64(r.First-end), int64(r.Length-1), int64(r.Deliveries)<<3|int64(r.Kind))
		end = r.First + wire.Offset(r.Length)
		switch r.Kind {
		case BackingOff:
			runs = appendNumbers(runs, r.WaitMillis)
		case Locked:
			i, known := indexes[r.Holder]
			if !known {
				i = len(indexes)
				indexes[r.Holder] = i
				holders = wire.Append64(wire.Append64(holders, r.Holder.Member), r.Holder.Session)
			}
			runs = appendNumbers(runs, int64(i))
		}
	}
	b := make([]byte, 0, 32+len(holders)+len(runs))
	b = appendNumbers(b, int64(start), int64(s.Next-start), int64(s.OrderedFrom+1), s.SavedAt, int64(len(indexes)))
	b = appendNumbers(append(b, holders...), int64(len(s.Runs)))
	b = appendNumbers(append(b, runs...), int64(len(s.Parked)))
	for _, p := range s.Parked {
		b = appendNumbers(wire.Append64(b, p.Key), int64(p.From-start), p.Records)
	}
	if s.LockMillis > 0 {
		b = appendNumbers(b, s.LockMillis)
	}
	return start, prefix + base64.RawStdEncoding.EncodeToString(b)
}

// Decode undoes Encode. Metadata that is malformed, or was written with another offset,
// gives the state At the offset, which repeats records but skips none.
func Decode(offset wire.Offset, metadata string) State {
	if !Is(metadata) || len(metadata) > MaxBytes {
		return At(offset)
	}
	b, err := base64.RawStdEncoding.DecodeString(metadata[len(prefix):])
	d := decoder{rest: b}
	if s := d.state(); err == nil && !d.failed && len(d.rest) == 0 && s.Start() == offset {
		return s
	}
	return At(offset)
}

type decoder struct {
	rest   []byte
	failed bool
}

// number reads one that is at most limit. After a failure it returns 0.
func (d *decoder) number(limit int64) int64 {
	n, size := binary.Uvarint(d.rest)
	if d.failed = d.failed || size <= 0 || limit < 0 || n > uint64(limit); d.failed {
		return 0
	}
	d.rest = d.rest[size:]
	return int64(n)
}

func (d *decoder) fixed() uint64 {
	if d.failed = d.failed || len(d.rest) < 8; d.failed {
		return 0
	}
	n := binary.LittleEndian.Uint64(d.rest)
	d.rest = d.rest[8:]
	return n
}

// offset reads the distance from one offset to another, which is at most last.
func (d *decoder) offset(from, last wire.Offset) wire.Offset {
	return from + wire.Offset(d.number(int64(last-from)))
}

func (d *decoder) state() (s State) {
	start := d.offset(0, math.MaxInt64-1)
	s.Next = d.offset(start, math.MaxInt64-1)
	s.OrderedFrom, s.SavedAt = d.offset(-1, s.Next), d.number(math.MaxInt64)
	holders := make([]Holder, d.number(MaxRecords))
	for i := range holders {
		holders[i] = Holder{d.fixed(), d.fixed()}
	}
	end, left := start, int64(MaxRecords)
	for n := d.number(MaxRecords); n > 0 && !d.failed; n-- {
		r := Run{First: d.offset(end, s.Next-1)}
		r.Length = int32(d.number(min(left, int64(s.Next-r.First))-1) + 1)
		history := d.number(math.MaxInt16<<3 | 7)
		r.Deliveries, r.Kind = int16(history>>3), Kind(history&7)
		switch {
		case r.Kind == BackingOff:
			r.WaitMillis = d.number(math.MaxInt32)
		case r.Kind == Locked:
			if i := d.number(int64(len(holders)) - 1); !d.failed {
				r.Holder = holders[i]
			}
		case r.Kind > ExpiredLast:
			d.failed = true
		}
		s.Runs = append(s.Runs, r)
		end, left = r.First+wire.Offset(r.Length), left-int64(r.Length)
	}
	for n := d.number(MaxParked); n > 0 && !d.failed; n-- {
		s.Parked = append(s.Parked, ParkedKey{d.fixed(), d.offset(start, s.Next-1), d.number(1 << 50)})
	}
	if len(d.rest) > 0 {
		s.LockMillis = d.number(math.MaxInt32)
	}
	return s
}
