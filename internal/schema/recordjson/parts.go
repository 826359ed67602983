package recordjson

import (
	"bytes"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
)

// A header may be repeated, and a value that is JSON is stored whatever its escapes mean.
var lenient = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// IsValid reports whether v is one JSON value.
func IsValid(v []byte) bool { return jsontext.Value(v).IsValid(lenient) }

// AppendParts appends the elements of a JSON array, or the alternating names and values of an
// object, in their order. They alias v, which must be valid and begin with its bracket.
//
// A jsontext.Decoder would validate each level of a document again.
func AppendParts(parts [][]byte, v []byte) [][]byte {
	depth, start := 0, 1 // of the current part
	for i := 1; ; i++ {
		switch v[i] {
		case '"':
			for i++; v[i] != '"'; i++ {
				if v[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return appendTrimmed(parts, v[start:i])
			}
			depth--
		case ',', ':':
			if depth == 0 {
				parts, start = appendTrimmed(parts, v[start:i]), i+1
			}
		}
	}
}

// appendTrimmed appends a part without the spaces around it. An empty array or object has none.
func appendTrimmed(parts [][]byte, part []byte) [][]byte {
	if part = bytes.TrimSpace(part); len(part) == 0 {
		return parts
	}
	return append(parts, part)
}
