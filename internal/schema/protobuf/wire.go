package protobuf

import (
	"encoding/binary"
	"fmt"
	"iter"
)

type wireType uint8

const (
	wireVarint wireType = iota
	wireFixed64
	wireBytes
	wireGroup
	wireGroupEnd
	wireFixed32
)

const maxFieldNumber = 1<<29 - 1

// A span is a range of a reader's data; end is exclusive.
type span struct{ start, end int }

// A token is one occurrence of a field. The zero token reads as the default
// value of every type.
type token struct {
	number   int32
	wire     wireType
	bits     uint64 // a varint or a fixed-width value
	body     span   // the content of a length-delimited value or a group
	at, next int    // the offsets of the tag and of the following field
}

// A reader reads the wire format. It keeps the first error, after which its
// iterators yield nothing.
type reader struct {
	data  []byte
	err   error
	short bool // err is about a field that extends past the end of its message

	// Finding the end of a group means reading all of it. Remembering the ends
	// of expensive groups keeps every enclosing level from doing so again.
	groups map[int]span // by the offset of the content: the group's end tag
	steps  int          // fields read inside groups that are not remembered
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format, args...)
	}
}

func (r *reader) failShort(format string, args ...any) {
	r.short = r.short || r.err == nil
	r.fail(format, args...)
}

func (r *reader) checkDepth(depth int) bool {
	if depth > maxDepth {
		r.fail("%w", errDepth)
	}
	return r.err == nil
}

func (r *reader) bytes(t token) []byte { return r.data[t.body.start:t.body.end] }

// tokens yields the fields of the message in s, which is at level depth.
func (r *reader) tokens(s span, depth int) iter.Seq[token] {
	return func(yield func(token) bool) {
		for pos := s.start; pos < s.end && r.err == nil; {
			t := r.token(pos, s.end, depth)
			if t.wire == wireGroupEnd {
				r.fail("the group that ends at byte %d has no start", pos)
			}
			if r.err != nil || !yield(t) {
				return
			}
			pos = t.next
		}
	}
}

// token reads the field at pos of a message at level depth.
func (r *reader) token(pos, end, depth int) token {
	tag, next := r.number(wireVarint, pos, end)
	t := token{number: int32(tag >> 3), wire: wireType(tag & 7), at: pos, next: next}
	switch {
	case r.err != nil:
	case tag>>3 == 0 || tag>>3 > maxFieldNumber || t.wire > wireFixed32:
		r.fail("invalid field tag at byte %d", pos)
	case t.wire == wireBytes:
		size, start := r.number(wireVarint, next, end)
		if size > uint64(end-start) {
			r.failShort("field %d at byte %d has a length of %d bytes, but only %d remain", t.number, pos, size, end-start)
			break
		}
		t.next = start + int(size)
		t.body = span{start, t.next}
	case t.wire == wireGroup:
		endTag := r.groupEnd(t, end, depth+1)
		t.body, t.next = span{next, max(next, endTag.start)}, endTag.end
	case t.wire != wireGroupEnd:
		t.bits, t.next = r.number(t.wire, next, end)
	}
	return t
}

// groupEnd returns the position of the tag that closes the group.
func (r *reader) groupEnd(group token, end, depth int) span {
	const minRememberedSteps = 32
	if endTag, ok := r.groups[group.next]; ok {
		return endTag
	}
	before := r.steps
	for pos := group.next; r.checkDepth(depth); r.steps++ {
		t := r.token(pos, end, depth)
		if pos = t.next; t.wire != wireGroupEnd {
			continue
		}
		if t.number != group.number {
			r.fail("group %d at byte %d is closed as group %d", group.number, group.at, t.number)
		}
		if r.steps-before >= minRememberedSteps {
			if r.groups == nil {
				r.groups = map[int]span{}
			}
			r.groups[group.next], r.steps = span{t.at, t.next}, before
		}
		return span{t.at, t.next}
	}
	return span{}
}

// number reads a varint or a fixed-width value and returns the offset after it.
func (r *reader) number(wire wireType, pos, end int) (bits uint64, next int) {
	b := r.data[pos:end]
	switch {
	case wire == wireFixed32 && len(b) >= 4:
		return uint64(binary.LittleEndian.Uint32(b)), pos + 4
	case wire == wireFixed64 && len(b) >= 8:
		return binary.LittleEndian.Uint64(b), pos + 8
	case wire == wireVarint:
		if v, n := binary.Uvarint(b); n > 0 {
			return v, pos + n
		} else if n < 0 {
			r.fail("the varint at byte %d exceeds 64 bits", pos)
		}
	}
	r.failShort("the value at byte %d is incomplete", pos)
	return 0, end
}
