package protobuf

import (
	"fmt"
	"slices"
	"strings"
)

// A File is a schema with its references. It is immutable and safe for concurrent use.
type File struct {
	messages []*Message
	memory   int
}

// Memory estimates the bytes that f keeps alive.
func (f *File) Memory() int { return f.memory }

// A Message is a message type. It is immutable and safe for concurrent use.
type Message struct {
	symbol   *symbol
	fields   map[int32]*field // by number, extensions included
	nested   []*Message
	mapEntry bool
	form     form // nil for an ordinary message
}

// Message returns the message that the indexes of the registry's framing
// select: a top-level message of the file, then nested ones. As in the framing,
// an empty path selects the first message.
//
// Serializers disagree on whether the synthetic entry types of map fields count
// as nested messages. Message counts them, unless the path then leads to an
// entry type or to no message.
func (f *File) Message(indexes []int) (*Message, error) {
	if len(indexes) == 0 {
		indexes = []int{0}
	}
	for _, skipEntries := range []bool{false, true} {
		var m *Message
		candidates := f.messages
		for _, i := range indexes {
			if skipEntries {
				candidates = slices.DeleteFunc(slices.Clone(candidates), func(c *Message) bool { return c.mapEntry })
			}
			if i < 0 || i >= len(candidates) || candidates[i].mapEntry {
				m = nil
				break
			}
			m, candidates = candidates[i], candidates[i].nested
		}
		if m != nil {
			return m.symbol.message, nil // the built-in type, if the file declares one
		}
	}
	return nil, fmt.Errorf("the schema has no message at indexes %v", indexes[:min(len(indexes), maxDepth)])
}

// Name returns the message's full name, such as shop.Order.
func (m *Message) Name() string { return m.symbol.fullName() }

// A kind is a value of FieldDescriptorProto.Type.
type kind uint8

const (
	kindUnresolved kind = iota // a type without a descriptor
	kindDouble
	kindFloat
	kindInt64
	kindUint64
	kindInt32
	kindFixed64
	kindFixed32
	kindBool
	kindString
	kindGroup
	kindMessage
	kindBytes
	kindUint32
	kindEnum
	kindSfixed32
	kindSfixed64
	kindSint32
	kindSint64
)

// wireTypes gives the wire type of each kind; the omitted kinds are varints.
var wireTypes = [kindSint64 + 1]wireType{
	kindDouble: wireFixed64, kindFixed64: wireFixed64, kindSfixed64: wireFixed64,
	kindFloat: wireFixed32, kindFixed32: wireFixed32, kindSfixed32: wireFixed32,
	kindString: wireBytes, kindBytes: wireBytes, kindMessage: wireBytes, kindGroup: wireGroup,
}

type field struct {
	scope    *symbol // where the field is declared
	name     string
	jsonName string
	number   int32
	oneof    int32 // 1 + the index of the field's oneof, or 0
	kind     kind
	repeated bool
	implicit bool // the default value counts as absent
	isMap    bool
	message  *Message // for kindMessage and kindGroup
	enum     *symbol  // for kindEnum; nil without a descriptor

	typeName, extendee string // as written in the descriptor
	delimited          bool   // a message is encoded as a group
}

// packed reports whether t holds any number of f's elements.
func (f *field) packed(t token) bool {
	wire := wireTypes[f.kind]
	return f.repeated && t.wire == wireBytes && f.kind != kindUnresolved && wire != wireBytes && wire != wireGroup
}

// accepts reports whether t holds a value of f. Other tokens count as unknown fields.
func (f *field) accepts(t token) bool {
	if f.packed(t) {
		return t.body.start < t.body.end
	}
	return t.wire == wireTypes[f.kind] || f.kind == kindUnresolved && (t.wire == wireBytes || t.wire == wireGroup)
}

// A symbol is a package, a message or an enum. Symbols form a tree, because
// storing full names would repeat a long prefix for each of many members.
type symbol struct {
	parent  *symbol
	name    string
	members map[string]*symbol
	message *Message
	values  map[int32]string // of an enum
	null    bool             // the enum is google.protobuf.NullValue
}

// declare returns the member with the given name, and adds it if necessary.
func (s *symbol) declare(name string) *symbol {
	if s.members == nil {
		s.members = map[string]*symbol{}
	}
	if s.members[name] == nil {
		s.members[name] = &symbol{parent: s, name: name}
	}
	return s.members[name]
}

// resolve returns the type that name means in the scope s, or nil. The
// innermost scope that has such a type wins.
func (s *symbol) resolve(name string) *symbol {
	name, absolute := strings.CutPrefix(name, ".")
	for ; s != nil; s = s.parent {
		if absolute && s.parent != nil {
			continue
		}
		found := s
		for part := range strings.SplitSeq(name, ".") {
			if found = found.members[part]; found == nil {
				break
			}
		}
		if found != nil && (found.message != nil || found.values != nil) {
			return found
		}
	}
	return nil
}

func (s *symbol) fullName() string {
	var parts []string
	for ; s.parent != nil; s = s.parent {
		parts = append(parts, s.name)
	}
	slices.Reverse(parts)
	return strings.Join(parts, ".")
}
