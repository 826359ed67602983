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

// AppendKey appends the Avro encoding of text, if s is a string, uuid, int,
// long, float, double or enum, or a union with such a branch (the first that
// fits), and text is a value of it. Otherwise it returns dst and false.
// An int or long is given in decimal without a plus sign or leading zeros, also
// if it has a logical type.
func (s *Schema) AppendKey(dst []byte, text string) ([]byte, bool) {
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
			if b, ok := branch.AppendKey(nil, text); ok {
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
