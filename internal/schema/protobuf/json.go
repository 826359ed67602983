package protobuf

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/schema/recordjson"
)

// AppendJSON appends the JSON form of data, a serialized message of type m, to dst.
//
// On error the result holds the JSON written so far, which may be incomplete.
// If data ends early, the error wraps io.ErrUnexpectedEOF and the result is an
// object of the top-level fields that were complete. Values that a later
// occurrence of their field replaces are not validated.
func (m *Message) AppendJSON(dst, data []byte) ([]byte, error) {
	d := decoder{reader: reader{data: data}, out: dst, limit: len(dst) + maxJSONBytes}
	o := d.scan(m, only(token{body: span{0, len(data)}}), 1)
	err := d.err
	if d.short {
		err = fmt.Errorf("%w: %w", err, io.ErrUnexpectedEOF)
	}
	if d.err = nil; err != nil {
		d.plain(o)
	} else {
		d.message(o)
	}
	return d.out, cmp.Or(d.err, err)
}

// A decoder writes JSON. It scans a message once to find the occurrences of its
// fields, then writes the fields in number order. It writes nothing after an error.
type decoder struct {
	reader
	out   []byte
	limit int // for len(out)
}

// An object is a scanned message. The members of a oneof share one slot, under
// a negative key; other fields use their number.
type object struct {
	*Message
	depth int
	slots map[int32]*slot
}

// A slot holds the occurrences of a field that contribute to its value.
type slot struct {
	field *field
	last  token
	// The distances between the tags, as varints: at most half the size of the
	// data, even for millions of two-byte fields.
	gaps []byte
}

func only(t token) iter.Seq[token] { return func(yield func(token) bool) { yield(t) } }

// scan merges the parts of a message.
func (d *decoder) scan(m *Message, parts iter.Seq[token], depth int) object {
	o := object{m, depth, map[int32]*slot{}}
	d.checkDepth(depth)
	for part := range parts {
		for t := range d.tokens(part.body, depth) {
			f := m.fields[t.number]
			if f == nil || !f.accepts(t) {
				continue
			}
			key := cmp.Or(-f.oneof, f.number)
			s := o.slots[key]
			if s == nil {
				s = &slot{}
				o.slots[key] = s
			}
			if s.field != f {
				*s = slot{field: f}
			}
			if f.repeated || f.message != nil || f.kind == kindUnresolved {
				s.gaps = binary.AppendUvarint(s.gaps, uint64(t.at-s.last.at))
			}
			s.last = t
		}
	}
	return o
}

// slot returns the slot of a field outside a oneof; it is empty if the field is absent.
func (o object) slot(number int32) *slot {
	if s := o.slots[number]; s != nil {
		return s
	}
	return &slot{field: o.fields[number]}
}

func (d *decoder) occurrences(s *slot) iter.Seq[token] {
	return func(yield func(token) bool) {
		for at, gaps := 0, s.gaps; len(gaps) > 0 && d.err == nil; {
			gap, n := binary.Uvarint(gaps)
			at, gaps = at+int(gap), gaps[n:]
			if !yield(d.token(at, len(d.data), 1)) {
				return
			}
		}
	}
}

// fits reports whether n more bytes may be written.
func (d *decoder) fits(n int) bool {
	if n > d.limit-len(d.out) {
		d.fail("the JSON exceeds the limit of %d MiB", maxJSONBytes>>20)
	}
	return d.err == nil
}

func (d *decoder) write(s string) {
	if d.fits(len(s)) {
		d.out = append(d.out, s...)
	}
}

// comma separates a member or an element from the one before it, if any.
func (d *decoder) comma() {
	if d.err == nil && d.out[len(d.out)-1] != '{' && d.out[len(d.out)-1] != '[' {
		d.write(",")
	}
}

func (d *decoder) quote(b []byte) {
	size := len(b) + 2 // exact, so that escapes cannot grow the buffer past the limit
	for _, c := range b {
		if c == '"' || c == '\\' || c == '\n' || c == '\t' || c == '\r' {
			size++
		} else if c < ' ' || c == 0x7F {
			size += 5
		}
	}
	if d.fits(size) {
		d.out = recordjson.AppendString(d.out, b)
	}
}

func (d *decoder) base64(b []byte) {
	if d.fits(base64.StdEncoding.EncodedLen(len(b)) + 2) {
		d.out = append(base64.StdEncoding.AppendEncode(append(d.out, '"'), b), '"')
	}
}

func (d *decoder) message(o object) {
	if d.err == nil && (o.form == nil || !o.form(d, o)) {
		d.plain(o)
	}
}

func (d *decoder) plain(o object) {
	d.write("{")
	d.members(o)
	d.write("}")
}

func (d *decoder) members(o object) {
	byNumber := func(a, b *slot) int { return cmp.Compare(a.field.number, b.field.number) }
	for _, s := range slices.SortedFunc(maps.Values(o.slots), byNumber) {
		f := s.field
		if d.err != nil || f.implicit && !f.repeated && isDefault(f.kind, s.last) {
			continue
		}
		name := f.jsonName
		if f.extendee != "" {
			name = "[" + (&symbol{parent: f.scope, name: f.name}).fullName() + "]"
		}
		d.comma()
		d.quote([]byte(name))
		d.write(":")
		d.field(s, o.depth)
	}
}

func isDefault(k kind, t token) bool {
	switch k {
	case kindInt32, kindUint32, kindSint32, kindEnum:
		return uint32(t.bits) == 0
	case kindUnresolved:
		return t.wire == wireVarint && t.bits == 0 // an enum; a message has presence
	}
	return t.bits == 0 && t.body.start == t.body.end
}

// field writes the value of a field of a message at level depth.
func (d *decoder) field(s *slot, depth int) {
	switch f := s.field; {
	case f.isMap:
		d.entries(s, depth+1)
	case f.repeated:
		d.elements(s, depth)
	case f.message != nil:
		d.message(d.scan(f.message, d.occurrences(s), depth+1))
	case f.kind == kindUnresolved && s.last.wire != wireVarint:
		var merged []byte
		for t := range d.occurrences(s) {
			merged = append(merged, d.bytes(t)...)
		}
		d.undefined(f, func() { d.base64(merged) })
	default:
		d.scalar(f, s.last)
	}
}

func (d *decoder) elements(s *slot, depth int) {
	f := s.field
	d.write("[")
	for t := range d.occurrences(s) {
		d.comma()
		switch {
		case f.message != nil:
			d.message(d.scan(f.message, only(t), depth+1))
		case f.packed(t):
			for pos := t.body.start; pos < t.body.end && d.err == nil; {
				if pos > t.body.start {
					d.write(",")
				}
				t.bits, pos = d.number(wireTypes[f.kind], pos, t.body.end)
				d.scalar(f, t)
			}
		default:
			d.scalar(f, t)
		}
	}
	d.write("]")
}

// entries writes a map, with its keys in the order of their first appearance.
func (d *decoder) entries(s *slot, depth int) {
	d.write("{")
	var winners []int // for each key, the offset of its last entry
	index, mark, size := map[string]int{}, len(d.out), 0
	for t := range d.occurrences(s) {
		d.key(d.scan(s.field.message, only(t), depth))
		key := d.out[mark:]
		d.out = d.out[:mark]
		if i, ok := index[string(key)]; ok {
			winners[i] = t.at
		} else if size += len(key) + len(":0"); d.fits(size) {
			index[string(key)], winners = len(winners), append(winners, t.at)
		}
	}
	for i := 0; i < len(winners) && d.err == nil; i++ {
		entry := d.scan(s.field.message, only(d.token(winners[i], len(d.data), 1)), depth)
		d.comma()
		d.key(entry)
		d.write(":")
		d.field(entry.slot(2), depth)
	}
	d.write("}")
}

func (d *decoder) key(entry object) {
	mark := len(d.out)
	d.scalar(entry.fields[1], entry.slot(1).last)
	if d.fits(0) && d.out[mark] != '"' {
		d.out = slices.Insert(d.out, mark, '"')
		d.write(`"`)
	}
}

func (d *decoder) scalar(f *field, t token) {
	var buf [32]byte
	b, v := buf[:0], t.bits
	switch f.kind {
	case kindString:
		if !utf8.Valid(d.bytes(t)) {
			d.fail("the string in field %.100q at byte %d is not valid UTF-8", f.name, t.at)
		}
		d.quote(d.bytes(t))
	case kindBytes:
		d.base64(d.bytes(t))
	case kindUnresolved:
		if t.wire == wireVarint {
			d.undefined(f, func() { d.write(strconv.FormatInt(int64(v), 10)) })
		} else {
			d.undefined(f, func() { d.base64(d.bytes(t)) })
		}
	case kindEnum:
		if f.enum == nil {
			d.undefined(f, func() { d.write(strconv.Itoa(int(int32(v)))) })
		} else if f.enum.null {
			b = append(b, "null"...)
		} else if f.enum.values[int32(v)] != "" {
			d.quote([]byte(f.enum.values[int32(v)]))
		} else {
			b = strconv.AppendInt(b, int64(int32(v)), 10)
		}
	case kindBool:
		b = strconv.AppendBool(b, v != 0)
	case kindFloat:
		b = appendFloat(b, float64(math.Float32frombits(uint32(v))), 32)
	case kindDouble:
		b = appendFloat(b, math.Float64frombits(v), 64)
	case kindInt32, kindSfixed32:
		b = strconv.AppendInt(b, int64(int32(v)), 10)
	case kindUint32, kindFixed32:
		b = strconv.AppendUint(b, uint64(uint32(v)), 10)
	case kindSint32:
		b = strconv.AppendInt(b, unzigzag(uint64(uint32(v))), 10)
	case kindInt64, kindSfixed64:
		b = append(strconv.AppendInt(append(b, '"'), int64(v), 10), '"')
	case kindUint64, kindFixed64:
		b = append(strconv.AppendUint(append(b, '"'), v, 10), '"')
	case kindSint64:
		b = append(strconv.AppendInt(append(b, '"'), unzigzag(v), 10), '"')
	}
	d.write(string(b))
}

// undefined names the type that f lacks a descriptor of, so that the raw value does not pass for a decoded one.
func (d *decoder) undefined(f *field, value func()) {
	d.write(`{"@type":`)
	d.quote([]byte(strings.TrimPrefix(f.typeName, ".")))
	d.write(`,"value":`)
	value()
	d.write("}")
}

func unzigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// appendFloat uses an exponent where JavaScript does, like Go's Protobuf library.
func appendFloat(b []byte, v float64, bits int) []byte {
	switch { // AppendFloat would not quote these
	case math.IsNaN(v):
		return append(b, `"NaN"`...)
	case math.IsInf(v, 1):
		return append(b, `"Infinity"`...)
	case math.IsInf(v, -1):
		return append(b, `"-Infinity"`...)
	}
	return jsontext.AppendFloat(b, v, bits)
}
