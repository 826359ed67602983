package state

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// A state is saved for every fetch, but thousands of keys can wait for days. So an extended state
// keeps its parked keys in a table that is rarely rewritten, and lists the changes since:
//
//	| base . extension . sum . | table |
//	\_ the head               /
//
// The sum identifies the table. The other sections are the base64 of unsigned varints:
//
//	extension  clock, cleared
//	           count, and for each fence: era, from
//	           count, and for each run with a key or a reason: index, key u64, length, reason
//	           count, and each key u64 that has left the table
//	           count, and each parked key that is new or has changed
//	table      parked keys
//	parked key key u64, flags, records, from, end - from, [deliveries, due], [origin + 1, letterAt]
const separator = "."

// Flags of a parked key.
const (
	flagExact = 1 << iota
	flagDelivered
	flagWaiting
	flagNoticed
	allFlags = 1<<iota - 1
)

// A Table is encoded parked keys. The zero value is empty.
type Table struct {
	Text string
	sum  string
}

// NewTable encodes parked keys.
func NewTable(keys []ParkedKey) Table {
	text := base64.RawStdEncoding.EncodeToString(appendParked(nil, keys))
	return Table{text, sumOf(text)}
}

func sumOf(table string) string {
	if table == "" {
		return ""
	}
	return fmt.Sprintf("%08x%x", crc32.ChecksumIEEE([]byte(table)), len(table))
}

// Split returns the head and the table of an extended state. Any other metadata is its own head.
func Split(metadata string) (head, table string) {
	if !Is(metadata) {
		return metadata, ""
	}
	if sections := strings.SplitN(metadata[len(prefix):], separator, 4); len(sections) == 4 {
		table = sections[3]
	}
	return metadata[:len(metadata)-len(table)], table
}

// TableOf identifies the table that belongs to a head. It returns "" if that needs none.
func TableOf(head string) string {
	rest, extended := strings.CutSuffix(head, separator)
	if !extended || !Is(head) {
		return ""
	}
	return rest[strings.LastIndex(rest, separator)+1:]
}

// Extended reports whether s cannot be stored without an extension.
func (s *State) Extended() bool {
	return len(s.Parked) > MaxParked || len(s.Fences) > 0 || slices.ContainsFunc(s.Runs, Run.annotated) ||
		slices.ContainsFunc(s.Parked, func(p ParkedKey) bool { return p.Waiting || p.Deliveries > 0 })
}

func (r Run) annotated() bool { return r.Key != 0 || r.Reason != "" }

// EncodeHead returns the head of a state whose parked keys are those of a table, less the removed
// ones, and with s.Parked added or replaced. start is that of the whole state.
func (s *State) EncodeHead(start wire.Offset, table Table, removed []uint64) string {
	b := appendNumbers(nil, s.Clock, int64(s.Cleared), int64(len(s.Fences)))
	for _, f := range s.Fences {
		b = appendNumbers(b, int64(f.Era), int64(f.From))
	}
	var notes []byte
	var count int64
	for i, r := range s.Runs {
		if r.annotated() {
			notes = wire.Append64(appendNumbers(notes, int64(i)), r.Key)
			notes = append(appendNumbers(notes, int64(len(r.Reason))), r.Reason...)
			count++
		}
	}
	b = append(appendNumbers(b, count), notes...)
	b = appendNumbers(b, int64(len(removed)))
	for _, key := range removed {
		b = wire.Append64(b, key)
	}
	b = appendParked(appendNumbers(b, int64(len(s.Parked))), s.Parked)
	return s.encodeBase(start, nil) + separator + base64.RawStdEncoding.EncodeToString(b) + separator + table.sum + separator
}

func flagIf(set bool, flag int64) int64 {
	if set {
		return flag
	}
	return 0
}

func appendParked(b []byte, keys []ParkedKey) []byte {
	for _, p := range keys {
		flags := flagIf(p.Exact, flagExact) | flagIf(p.Deliveries > 0, flagDelivered) | flagIf(p.Waiting, flagWaiting) | flagIf(p.Noticed, flagNoticed)
		b = appendNumbers(wire.Append64(b, p.Key), flags, p.Records, int64(p.From), int64(max(p.End-p.From, 0)))
		if p.Deliveries > 0 {
			b = appendNumbers(b, int64(p.Deliveries), p.Due)
		}
		if p.Waiting {
			b = appendNumbers(b, int64(p.Origin+1), int64(p.LetterAt))
		}
	}
	return b
}

// maxClock keeps times in milliseconds well within a time.Duration.
const maxClock = 1 << 42

func (d *decoder) parked(next wire.Offset) (p ParkedKey) {
	p.Key = d.fixed()
	flags := d.number(allFlags)
	p.Exact, p.Waiting, p.Noticed = flags&flagExact != 0, flags&flagWaiting != 0, flags&flagNoticed != 0
	p.Records, p.From = d.number(maxCount), d.offset(0, max(next-1, 0))
	if end := d.offset(p.From, next); end > p.From {
		p.End = end
	}
	if flags&flagDelivered != 0 {
		p.Deliveries, p.Due = int16(d.number(math.MaxInt16)), d.number(maxClock)
	}
	if p.Waiting {
		p.Origin, p.LetterAt = d.offset(-1, next-1), d.offset(0, math.MaxInt64)
	}
	return p
}

func (d *decoder) text(limit int64) string {
	n := d.number(limit)
	if n > int64(len(d.rest)) {
		d.failed = true
		return ""
	}
	text := string(d.rest[:n])
	d.rest = d.rest[n:]
	return text
}

// decodeExtension adds the sections after the base to s, and reports whether they are well formed.
func (s *State) decodeExtension(text string) bool {
	sections := strings.SplitN(text, separator, 3)
	if len(sections) != 3 || sections[1] != sumOf(sections[2]) {
		return false
	}
	d := newDecoder(sections[0])
	s.Clock, s.Cleared = d.number(maxClock), Era(d.number(math.MaxInt32))
	for range d.number(MaxFences) {
		s.Fences = append(s.Fences, Fence{Era(d.number(math.MaxInt32)), d.offset(0, s.Next)})
	}
	for range d.number(int64(len(s.Runs))) {
		r := &s.Runs[d.number(int64(len(s.Runs)-1))]
		r.Key, r.Reason = d.fixed(), d.text(MaxReasonBytes)
	}
	superseded := map[uint64]bool{}
	for range d.number(MaxExtendedParked) {
		superseded[d.fixed()] = true
	}
	for range d.number(MaxExtendedParked) {
		p := d.parked(s.Next)
		s.Parked, superseded[p.Key] = append(s.Parked, p), true
	}
	table := newDecoder(sections[2])
	for len(table.rest) > 0 && !table.failed && len(s.Parked) <= MaxExtendedParked {
		if p := table.parked(s.Next); !superseded[p.Key] {
			s.Parked = append(s.Parked, p)
		}
	}
	return d.done() && table.done() && len(s.Parked) <= MaxExtendedParked
}
