package avro

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"
	"uuid"
)

// Invertible reports whether AppendKey finds the encoding of every value from the text that shows it.
// That holds for a string, number or enum, which may be nullable, and for a record of these without floats.
func (s *Schema) Invertible() bool {
	if s.kind != "record" {
		return s.nonNull().isScalar()
	}
	for _, f := range s.fields {
		if t := f.schema.nonNull(); !t.isScalar() || t.kind == "float" || t.kind == "double" {
			return false
		}
	}
	return true
}

func (s *Schema) isScalar() bool {
	switch s.kind {
	case "string", "enum", "float", "double":
		return true
	case "int", "long":
		return s.logical == ""
	}
	return s.logical == "uuid"
}

// nonNull returns the other branch of a union with null, or else s.
func (s *Schema) nonNull() *Schema {
	if i := s.nullIndex(); i >= 0 && len(s.branches) == 2 {
		return s.branches[1-i]
	}
	return s
}

func (s *Schema) nullIndex() int {
	return slices.IndexFunc(s.branches, func(branch *Schema) bool { return branch.kind == "null" })
}

// AppendKey appends the Avro encoding of text, if s is Invertible and text is a value of it: the
// content of a string, or other JSON. Otherwise it returns dst and false.
// An int or long is given in decimal without a plus sign or leading zeros.
func (s *Schema) AppendKey(dst []byte, text string) ([]byte, bool) {
	switch {
	case !s.Invertible():
		return dst, false
	case s.kind != "record":
		return s.appendScalar(dst, text)
	}
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(text), &members) != nil || members == nil || len(members) != len(s.fields) {
		return dst, false
	}
	key := dst
	for _, f := range s.fields {
		var ok bool
		key, ok = f.schema.appendMember(key, members[f.name])
		if !ok {
			return dst, false
		}
	}
	return key, true
}

// appendMember appends the encoding of a field's JSON, which is nil if the field is missing.
func (s *Schema) appendMember(dst []byte, member json.RawMessage) ([]byte, bool) {
	text := string(member)
	if text == "null" {
		return binary.AppendVarint(dst, int64(s.nullIndex())), s.nullIndex() >= 0
	}
	if s.nonNull().shape() == shapeString && json.Unmarshal(member, &text) != nil {
		return dst, false
	}
	return s.appendScalar(dst, text)
}

func (s *Schema) appendScalar(dst []byte, text string) ([]byte, bool) {
	switch s.kind {
	case "string":
		if _, isUUID := parseUUID(text); utf8.ValidString(text) && (s.logical != "uuid" || isUUID) {
			return append(binary.AppendVarint(dst, int64(len(text))), text...), true
		}
	case "fixed":
		if id, ok := parseUUID(text); ok && s.logical == "uuid" {
			return append(dst, id[:]...), true
		}
	case "int", "long":
		v, _ := strconv.ParseInt(text, 10, 64)
		if strconv.FormatInt(v, 10) == text && (s.kind == "long" || v == int64(int32(v))) {
			return binary.AppendVarint(dst, v), true
		}
	case "float":
		if f, ok := parseFloat(text, 32); ok {
			return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(f))), true
		}
	case "double":
		if f, ok := parseFloat(text, 64); ok {
			return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f)), true
		}
	case "enum":
		if i := slices.Index(s.symbols, text); i >= 0 {
			return binary.AppendVarint(dst, int64(i)), true
		}
	case "union":
		for i, branch := range s.branches {
			if b, ok := branch.appendScalar(nil, text); ok {
				return append(binary.AppendVarint(dst, int64(i)), b...), true
			}
		}
	}
	return dst, false
}

// parseFloat accepts the forms that AppendJSON writes, not Go's "inf" or "0x1p2".
func parseFloat(text string, bits int) (float64, bool) {
	if text == "NaN" {
		return math.Float64frombits(0x7ff8 << 48), true // Java's NaN; math.NaN has other bits
	}
	f, err := strconv.ParseFloat(text, bits)
	return f, err == nil && (json.Valid([]byte(text)) || text == "Infinity" || text == "-Infinity")
}

// parseUUID accepts only the form with hyphens, which Avro prescribes.
func parseUUID(text string) (uuid.UUID, bool) {
	id, err := uuid.Parse(text)
	return id, err == nil && len(text) == 36
}
