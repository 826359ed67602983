package protobuf

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// Compile turns the text of a .proto file into a descriptor for Parse. It reads proto2, proto3 and
// editions. It keeps only what decoding depends on, resolves no names, and accepts some files that
// protoc would refuse: the registry has validated them.
func Compile(text string) ([]byte, error) {
	const pkg, syntax = 2, 12
	c := compiler{lexer: lexer{text: strings.TrimPrefix(text, "\ufeff")}}
	c.advance()
	var file descriptor
	for c.token != "" {
		switch {
		case c.accept("syntax"):
			c.expect("=")
			file.text(syntax, c.string())
			c.expect(";")
		case c.accept("package"):
			file.text(pkg, c.name())
			c.expect(";")
		case c.token == "edition" || c.token == "import":
			c.skipStatement()
		case c.accept("service"):
			c.name()
			c.expect("{")
			c.skipTo("}")
			c.advance()
		case !c.declaration(&file, fileLayout, 1):
			c.unexpected("a declaration")
		}
	}
	if c.err != nil {
		return nil, fmt.Errorf("invalid .proto text: %w", c.err)
	}
	return file, nil
}

// A descriptor is a serialized message of google/protobuf/descriptor.proto.
type descriptor []byte

func (d *descriptor) varint(number int, v uint64) {
	*d = binary.AppendUvarint(binary.AppendUvarint(*d, uint64(number)<<3), v)
}

func (d *descriptor) nested(number int, body descriptor) {
	*d = binary.AppendUvarint(*d, uint64(number)<<3|uint64(wireBytes))
	*d = append(binary.AppendUvarint(*d, uint64(len(body))), body...)
}

func (d *descriptor) text(number int, s string) { d.nested(number, descriptor(s)) }

// A layout has the field numbers under which a file or a message keeps its declarations.
type layout struct{ messages, enums, extensions, options, features int }

var (
	fileLayout    = layout{messages: 4, enums: 5, extensions: 7, options: 8, features: 50}
	messageLayout = layout{messages: 3, enums: 4, extensions: 6, options: 7, features: 12}
)

// A compiler reads a .proto file. The field numbers in its methods are those of descriptor.proto.
type compiler struct {
	lexer
	declarations int
}

// count bounds the descriptor, which Parse would refuse only after it has been built.
func (c *compiler) count() {
	c.declarations++
	if c.declarations > maxParsedBytes/valueBytes {
		c.fail(errMemory)
	}
}

// block calls statement until the braces close.
func (c *compiler) block(statement func()) {
	c.expect("{")
	for c.err == nil && !c.accept("}") {
		if !c.accept(";") {
			statement()
		}
	}
}

// declaration reads a statement that both files and messages can have, if one follows.
func (c *compiler) declaration(scope *descriptor, l layout, depth int) bool {
	const extendee = 2
	if c.token == "export" || c.token == "local" {
		c.skipVisibility()
	}
	switch {
	case c.accept(";"):
	case c.accept("message"):
		scope.nested(l.messages, c.message(c.name(), depth))
	case c.accept("enum"):
		scope.nested(l.enums, c.enum())
	case c.accept("extend"):
		var common descriptor
		name := c.name()
		common.text(extendee, name)
		c.block(func() {
			c.declarations += len(name) / valueBytes // each field has a copy
			scope.nested(l.extensions, append(c.field(scope, l, depth), common...))
		})
	case c.accept("option"):
		name, value := c.option()
		scope.nested(l.options, options(name, value, l.features))
		c.expect(";")
	default:
		return false
	}
	return true
}

// skipVisibility skips a modifier of edition 2024, unless the word is the type of a field.
func (c *compiler) skipVisibility() {
	ahead := c.lexer
	ahead.advance()
	if ahead.token == "message" || ahead.token == "enum" {
		c.lexer = ahead
	}
}

func (c *compiler) message(messageName string, depth int) (m descriptor) {
	const name, fields, oneofIndex = 1, 2, 9
	c.count()
	if depth > maxDepth {
		c.fail(errDepth)
	}
	m.text(name, messageName)
	var oneofs uint64
	c.block(func() {
		switch {
		case c.token == "reserved" || c.token == "extensions":
			c.skipStatement()
		case c.accept("oneof"):
			c.name()
			c.block(func() {
				if c.token == "option" {
					c.skipStatement()
					return
				}
				f := c.field(&m, messageLayout, depth+1)
				f.varint(oneofIndex, oneofs)
				m.nested(fields, f)
			})
			oneofs++
		case !c.declaration(&m, messageLayout, depth+1):
			f := c.field(&m, messageLayout, depth+1)
			m.nested(fields, f)
		}
	})
	return m
}

func (c *compiler) enum() (e descriptor) {
	const name, values, number = 1, 2, 2
	c.count()
	e.text(name, c.name())
	c.block(func() {
		if c.token == "option" || c.token == "reserved" {
			c.skipStatement()
			return
		}
		c.count()
		var value descriptor
		value.text(name, c.name())
		value.varint(number, c.number())
		e.nested(values, value)
		c.skipStatement()
	})
	return e
}

// field reads a field. If that is a group, it adds the group's message to scope.
func (c *compiler) field(scope *descriptor, l layout, depth int) (f descriptor) {
	const name, number, label, typ, typeName, fieldOptions, jsonName, proto3Optional = 1, 3, 4, 5, 6, 8, 10, 17
	const labelRepeated, features = 3, 21
	c.count()
	if c.accept("repeated") {
		f.varint(label, labelRepeated)
	} else if c.accept("optional") || c.accept("required") {
		f.varint(proto3Optional, 1) // to Parse it means only that the field has presence
	}
	fieldType := c.fieldType()
	fieldName := c.name()
	isGroup := fieldType == "group" && 'A' <= fieldName[0] && fieldName[0] <= 'Z'
	if isGroup {
		fieldType, fieldName = fieldName, strings.ToLower(fieldName)
		f.varint(typ, uint64(kindGroup))
	} else {
		f.varint(typ, uint64(scalarKinds[fieldType]))
	}
	f.text(name, fieldName)
	f.text(typeName, fieldType)
	f.varint(number, c.number())
	for more := c.accept("["); more; {
		if option, value := c.option(); option == "json_name" {
			f.text(jsonName, value)
		} else {
			f.nested(fieldOptions, options(option, value, features))
		}
		more = c.accept(",")
		if !more {
			c.expect("]")
		}
	}
	if isGroup {
		scope.nested(l.messages, c.message(fieldType, depth))
	} else {
		c.expect(";")
	}
	return f
}

// fieldType leaves a map's type as "map<K,V>", which Parse expands.
func (c *compiler) fieldType() string {
	name := c.name()
	if name != "map" || !c.accept("<") {
		return name
	}
	key := c.name()
	c.expect(",")
	value := c.name()
	c.expect(">")
	return "map<" + key + "," + value + ">"
}

// number reads "= NUMBER". A negative number is in two's complement.
func (c *compiler) number() uint64 {
	c.expect("=")
	sign := ""
	if c.accept("-") {
		sign = "-"
	}
	n, err := strconv.ParseInt(sign+c.token, 0, 32)
	if err != nil {
		c.unexpected("a number")
	}
	c.advance()
	return uint64(n)
}

// option reads "NAME = VALUE". The value is meaningful only if it is a word or a string.
func (c *compiler) option() (name, value string) {
	name = c.token
	c.skipTo("=")
	c.expect("=")
	if c.atString() {
		return name, c.string()
	}
	value = c.token
	if name == "features" && c.accept("{") { // features = { field_presence: IMPLICIT }
		value = ""
		for c.err == nil && !c.accept("}") {
			if _, known := featureValues[c.token]; known && !strings.Contains(value, c.token) {
				value += c.token + " "
			}
			c.advance()
		}
	}
	c.skipTo(";,]")
	return name, value
}

// featureValues gives the field of FeatureSet and the number for each value that decoding depends on.
var featureValues = map[string]struct {
	field  int
	number uint64
}{"EXPLICIT": {1, 1}, "IMPLICIT": {1, presenceImplicit}, "LEGACY_REQUIRED": {1, 3}, "LENGTH_PREFIXED": {5, 1}, "DELIMITED": {5, encodingDelimited}}

// options returns an options message, which is empty unless decoding depends on the option.
func options(name, value string, features int) (o descriptor) {
	const mapEntry = 7
	switch name {
	case "map_entry":
		if value == "true" {
			o.varint(mapEntry, 1)
		}
	case "features", "features.field_presence", "features.message_encoding":
		var set descriptor
		for word := range strings.FieldsSeq(value) {
			if v, known := featureValues[word]; known {
				set.varint(v.field, v.number)
			}
		}
		o.nested(features, set)
	}
	return o
}
