package state

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"

	"github.com/teralog/teralog/wire"
)

// maxCount bounds a number of records, so that sums of them do not overflow.
const maxCount = 1 << 50

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

// Encode returns the offset and the metadata to commit. It adds an extension only if s needs one,
// and otherwise leaves out the ends of parked keys.
func (s *State) Encode() (wire.Offset, string) {
	start := s.Start()
	if !s.Extended() {
		return start, s.encodeBase(start, s.Parked)
	}
	rest, table := *s, NewTable(s.Parked)
	rest.Parked = nil
	return start, rest.EncodeHead(start, table, nil) + table.Text
}

func (s *State) encodeBase(start wire.Offset, parked []ParkedKey) string {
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
	b = appendNumbers(append(b, runs...), int64(len(parked)))
	for _, p := range parked {
		b = appendNumbers(wire.Append64(b, p.Key), int64(p.From-start), p.Records)
	}
	if s.LockMillis > 0 {
		b = appendNumbers(b, s.LockMillis)
	}
	return prefix + base64.RawStdEncoding.EncodeToString(b)
}

// Decode undoes Encode. Metadata that is malformed, or was written with another offset,
// gives the state At the offset, which repeats records but skips none.
func Decode(offset wire.Offset, metadata string) State {
	if !Is(metadata) || len(metadata) > MaxExtendedBytes {
		return At(offset)
	}
	base, extension, extended := strings.Cut(metadata[len(prefix):], separator)
	d := newDecoder(base)
	s := d.state()
	if !d.done() || extended && !s.decodeExtension(extension) || s.Start() != offset {
		return At(offset)
	}
	return s
}

// Holders returns the holders of a state's locks. It checks only the start of the metadata, and mostly reads no more.
func Holders(metadata string) []Holder {
	const usualHeader = 256 // characters, which suffice for nine holders
	if !Is(metadata) {
		return nil
	}
	for _, limit := range []int{usualHeader, MaxBytes} {
		rest := metadata[len(prefix):]
		base, _, _ := strings.Cut(rest[:min(limit, len(rest))], separator)
		d := newDecoder(base)
		_, _, holders := d.header()
		if !d.failed {
			return holders
		}
	}
	return nil
}

type decoder struct {
	rest   []byte
	failed bool
}

func newDecoder(section string) *decoder {
	b, err := base64.RawStdEncoding.DecodeString(section)
	return &decoder{b, err != nil}
}

func (d *decoder) done() bool { return !d.failed && len(d.rest) == 0 }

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

// header reads all that precedes the runs.
func (d *decoder) header() (s State, start wire.Offset, holders []Holder) {
	start = d.offset(0, math.MaxInt64-1)
	s.Next = d.offset(start, math.MaxInt64-1)
	s.OrderedFrom, s.SavedAt = d.offset(-1, s.Next), d.number(math.MaxInt64)
	holders = make([]Holder, d.number(MaxRecords))
	for i := range holders {
		holders[i] = Holder{d.fixed(), d.fixed()}
	}
	return s, start, holders
}

func (d *decoder) state() State {
	s, start, holders := d.header()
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
		case r.Kind > Deleted:
			d.failed = true
		}
		s.Runs = append(s.Runs, r)
		end, left = r.First+wire.Offset(r.Length), left-int64(r.Length)
	}
	for n := d.number(MaxParked); n > 0 && !d.failed; n-- {
		s.Parked = append(s.Parked, ParkedKey{Key: d.fixed(), From: d.offset(start, s.Next-1), Records: d.number(maxCount)})
	}
	if len(d.rest) > 0 {
		s.LockMillis = d.number(math.MaxInt32)
	}
	return s
}
