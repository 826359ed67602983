package protobuf

import (
	"cmp"
	"fmt"
	"iter"
	"strings"
	"unicode/utf8"
)

// Parse reads a schema. The file and its references are serialized
// FileDescriptorProtos; references may come in any order and may be repeated.
// Parse does not retain them.
//
// File names and imports are ignored, and a missing reference is not an error.
// Of several types with the same name the first wins: a built-in type, then the
// file's, then a reference's.
func Parse(file []byte, references ...[]byte) (*File, error) {
	p := parser{root: &symbol{}}
	p.declareBuiltins()
	f := &File{messages: p.file(file)}
	if p.err != nil {
		return nil, fmt.Errorf("invalid Protobuf descriptor: %w", p.err)
	}
	for i, reference := range references {
		if p.file(reference); p.err != nil {
			return nil, fmt.Errorf("invalid Protobuf descriptor in reference %d: %w", i+1, p.err)
		}
	}
	p.link()
	f.memory = p.memory
	return f, nil
}

// A parser reads descriptors. The field numbers in its methods are those of
// google/protobuf/descriptor.proto.
type parser struct {
	reader
	root   *symbol
	fields []*field // of all files, to be linked
	memory int      // the estimate for all files so far

	presence, encoding uint64 // the current file's features
}

// Values of FeatureSet.field_presence and FeatureSet.message_encoding.
const presenceImplicit, encodingDelimited = 2, 2

// charge adds n bytes to the estimate of memory.
func (p *parser) charge(n int) {
	p.memory += n
	if p.memory > maxParsedBytes {
		p.fail("%w", errMemory)
	}
}

// all yields the occurrences of a field of the message in t.
func (p *parser) all(t token, number int32, wire wireType) iter.Seq[token] {
	return func(yield func(token) bool) {
		for t := range p.tokens(t.body, 1) {
			if t.number == number && t.wire == wire && !yield(t) {
				return
			}
		}
	}
}

func (p *parser) text(t token, number int32) string {
	var b []byte
	for t := range p.all(t, number, wireBytes) {
		if b = p.bytes(t); !utf8.Valid(b) {
			p.fail("the name at byte %d is not valid UTF-8", t.at)
		}
	}
	p.charge(len(b))
	return string(b)
}

// varint returns the number at a path of nested fields, or 0.
func (p *parser) varint(t token, path ...int32) (v uint64) {
	if len(path) == 1 {
		for t := range p.all(t, path[0], wireVarint) {
			v = t.bits
		}
		return v
	}
	for t := range p.all(t, path[0], wireBytes) {
		v = cmp.Or(p.varint(t, path[1:]...), v)
	}
	return v
}

func (p *parser) file(data []byte) []*Message {
	const pkg, messages, enums, extensions, options, syntax, features = 2, 4, 5, 7, 8, 12, 50
	p.reader = reader{data: data}
	t := token{body: span{0, len(data)}}
	p.presence, p.encoding = p.varint(t, options, features, 1), p.varint(t, options, features, 5)
	if p.text(t, syntax) == "proto3" {
		p.presence = presenceImplicit
	}
	name := p.text(t, pkg)
	if !p.checkDepth(strings.Count(name, ".") + 1) {
		return nil
	}
	p.charge((strings.Count(name, ".") + 1) * messageBytes)
	return p.members(t, p.declarePath(name), 1, messages, enums, extensions)
}

func (p *parser) declarePath(name string) *symbol {
	s := p.root
	for part := range strings.FieldsFuncSeq(name, func(c rune) bool { return c == '.' }) {
		s = s.declare(part)
	}
	return s
}

// members reads the declarations in a file or a message, which keep them under
// different field numbers, and returns the messages.
func (p *parser) members(t token, scope *symbol, depth int, messages, enums, extensions int32) (list []*Message) {
	for t := range p.all(t, messages, wireBytes) {
		if p.checkDepth(depth) {
			list = append(list, p.message(t, scope, depth))
		}
	}
	for t := range p.all(t, enums, wireBytes) {
		p.enum(t, scope)
	}
	for t := range p.all(t, extensions, wireBytes) {
		const extendee = 2
		f := p.field(t, scope)
		f.extendee, f.implicit, f.oneof = p.text(t, extendee), false, 0
	}
	return list
}

func (p *parser) message(t token, scope *symbol, depth int) *Message {
	const name, fields, messages, enums, extensions, options, mapEntry = 1, 2, 3, 4, 6, 7, 7
	p.charge(messageBytes)
	s := scope.declare(p.text(t, name))
	if s.name == "" {
		p.fail("the message at byte %d has no name", t.at)
	}
	m := &Message{symbol: s, fields: map[int32]*field{}, mapEntry: p.varint(t, options, mapEntry) != 0}
	s.message = cmp.Or(s.message, m)
	for t := range p.all(t, fields, wireBytes) {
		f := p.field(t, s)
		m.fields[f.number] = f
	}
	m.nested = p.members(t, s, depth+1, messages, enums, extensions)
	return m
}

func (p *parser) enum(t token, scope *symbol) {
	const name, values, number = 1, 2, 2
	s := scope.declare(p.text(t, name))
	if s.values != nil {
		return
	}
	p.charge(messageBytes)
	s.values = map[int32]string{}
	for t := range p.all(t, values, wireBytes) {
		p.charge(valueBytes)
		n := int32(p.varint(t, number))
		s.values[n] = cmp.Or(s.values[n], p.text(t, name))
	}
}

func (p *parser) field(t token, scope *symbol) *field {
	const name, number, label, typ, typeName, options, oneofIndex, jsonName, proto3Optional = 1, 3, 4, 5, 6, 8, 9, 10, 17
	const labelRepeated, features = 3, 21
	n, k := p.varint(t, number), p.varint(t, typ)
	f := &field{
		scope: scope, name: p.text(t, name), number: int32(n), kind: kind(k), typeName: p.text(t, typeName),
		repeated:  p.varint(t, label) == labelRepeated,
		delimited: kind(k) == kindGroup || cmp.Or(p.varint(t, options, features, 5), p.encoding) == encodingDelimited,
	}
	if n == 0 || n > maxFieldNumber || k > uint64(kindSint64) {
		p.fail("the field %.100q at byte %d has an invalid number or type", f.name, t.at)
	}
	f.jsonName = cmp.Or(p.text(t, jsonName), camelCase(f.name))
	for t := range p.all(t, oneofIndex, wireVarint) {
		f.oneof = int32(min(t.bits, maxFieldNumber)) + 1
	}
	f.implicit = f.oneof == 0 && p.varint(t, proto3Optional) == 0 &&
		cmp.Or(p.varint(t, options, features, 1), p.presence) == presenceImplicit
	p.charge(fieldBytes + len(f.name))
	p.fields = append(p.fields, f)
	p.expandMap(f)
	return f
}

// scalarKinds names the kinds as a .proto file does.
var scalarKinds = map[string]kind{
	"double": kindDouble, "float": kindFloat, "bool": kindBool, "string": kindString, "bytes": kindBytes,
	"int32": kindInt32, "uint32": kindUint32, "sint32": kindSint32, "fixed32": kindFixed32, "sfixed32": kindSfixed32,
	"int64": kindInt64, "uint64": kindUint64, "sint64": kindSint64, "fixed64": kindFixed64, "sfixed64": kindSfixed64,
}

// expandMap declares the entry type of a field whose type name is "map<K, V>", as Compile and Karapace leave it.
func (p *parser) expandMap(f *field) {
	types, isMap := strings.CutPrefix(f.typeName, "map<")
	if !isMap {
		return
	}
	f.typeName, f.repeated = camelCase("_"+f.name)+"Entry", true
	p.charge(messageBytes + 2*fieldBytes + len(f.typeName))
	entry := f.scope.declare(f.typeName)
	entry.message = &Message{symbol: entry, fields: map[int32]*field{}, mapEntry: true}
	key, value, _ := strings.Cut(strings.TrimSuffix(types, ">"), ",")
	for i, part := range [][2]string{{"key", strings.TrimSpace(key)}, {"value", strings.TrimSpace(value)}} {
		member := &field{scope: entry, name: part[0], jsonName: part[0], number: int32(i + 1), kind: scalarKinds[part[1]], typeName: part[1]}
		entry.message.fields[member.number] = member
		p.fields = append(p.fields, member)
	}
}

// link resolves type names and attaches extensions. The resolved type decides a
// field's kind, since a registry may leave it out or guess it.
func (p *parser) link() {
	for _, f := range p.fields {
		if f.extendee != "" {
			// The forms of built-in types rely on their exact fields.
			if s := f.scope.resolve(f.extendee); s != nil && s.message != nil && s.message.form == nil {
				s.message.fields[f.number] = cmp.Or(s.message.fields[f.number], f)
			}
		}
		if f.kind != kindUnresolved && f.kind != kindMessage && f.kind != kindGroup && f.kind != kindEnum {
			continue
		}
		switch s := f.scope.resolve(f.typeName); {
		case s != nil && s.message != nil:
			f.kind, f.message, f.implicit = kindMessage, s.message, false
			// Maps are length-prefixed whatever the file's encoding is.
			if f.delimited && !s.message.mapEntry && (f.scope.message == nil || !f.scope.message.mapEntry) {
				f.kind = kindGroup
			}
		case s != nil:
			f.kind, f.enum = kindEnum, s
		case f.kind != kindEnum:
			f.kind = kindUnresolved
		}
	}
	for _, f := range p.fields {
		if f.repeated && f.message != nil && f.message.mapEntry {
			key, value := f.message.fields[1], f.message.fields[2]
			f.isMap = key != nil && value != nil && key.message == nil && key.kind != kindEnum && key.kind != kindUnresolved && !key.repeated && !value.repeated
		}
	}
}

// camelCase derives a JSON name as protoc does.
func camelCase(name string) string {
	b := make([]byte, 0, len(name))
	for i, c := range []byte(name) {
		if i > 0 && name[i-1] == '_' && 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		if c != '_' {
			b = append(b, c)
		}
	}
	return string(b)
}
