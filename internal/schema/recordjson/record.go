package recordjson

import (
	"encoding/base64"
	"strconv"
	"unicode/utf8"

	"github.com/teralog/teralog/wire"
)

// A Record is one record as JSON: what `consume -o jsonl` prints and `produce
// --input jsonl` takes. Times are in ms since the Unix epoch. A null key,
// value or header value is null, which is not the empty string; bytes that
// are not UTF-8 are {"base64":"…"}.
type Record struct {
	Topic      string
	Partition  int32
	Offset     wire.Offset
	Time       int64
	AppendTime int64
	Epoch      wire.Epoch
	Key, Value []byte
	Headers    []wire.Header

	DecodedKey, DecodedValue Decoded
}

// Decoded is what a schema has made of a key or a value. The zero value adds nothing to a line.
type Decoded struct {
	JSON   []byte // takes the place of the stored bytes, so ParseLine may refuse the line
	Schema []byte // a JSON object, set with JSON
	Error  string // why the bytes are not decoded
}

// appendPart appends the key or the value, with its name.
func appendPart(dst []byte, name string, stored []byte, d *Decoded) []byte {
	field := func(dst []byte, suffix string) []byte {
		return append(append(append(append(dst, `,"`...), name...), suffix...), `":`...)
	}
	if d.JSON != nil {
		dst = append(field(dst, ""), d.JSON...)
		return append(field(dst, "Schema"), d.Schema...)
	}
	dst = AppendBytes(field(dst, ""), stored)
	if d.Error != "" {
		dst = AppendBytes(field(dst, "Error"), []byte(d.Error))
	}
	return dst
}

// AppendLine appends l and a newline to dst.
func AppendLine(dst []byte, l *Record) []byte {
	dst = append(dst, `{"topic":`...)
	dst = AppendString(dst, []byte(l.Topic))
	dst = append(dst, `,"partition":`...)
	dst = strconv.AppendInt(dst, int64(l.Partition), 10)
	dst = append(dst, `,"offset":`...)
	dst = strconv.AppendInt(dst, int64(l.Offset), 10)
	dst = append(dst, `,"time":`...)
	dst = strconv.AppendInt(dst, l.Time, 10)
	dst = append(dst, `,"appendTime":`...)
	dst = strconv.AppendInt(dst, l.AppendTime, 10)
	dst = append(dst, `,"leaderEpoch":`...)
	dst = strconv.AppendInt(dst, int64(l.Epoch), 10)
	dst = appendPart(dst, "key", l.Key, &l.DecodedKey)
	dst = appendPart(dst, "value", l.Value, &l.DecodedValue)
	dst = AppendHeaders(append(dst, `,"headers":`...), l.Headers)
	return append(dst, "}\n"...)
}

// AppendHeaders appends an array of pairs.
func AppendHeaders(dst []byte, headers []wire.Header) []byte {
	dst = append(dst, '[')
	for i, h := range headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, '[')
		dst = AppendBytes(dst, nonNil(h.Key))
		dst = append(dst, ',')
		dst = AppendBytes(dst, h.Value)
		dst = append(dst, ']')
	}
	return append(dst, ']')
}

// AppendBytes appends a key, a value or a part of a header.
func AppendBytes(dst, b []byte) []byte {
	switch {
	case b == nil:
		return append(dst, "null"...)
	case utf8.Valid(b):
		return AppendString(dst, b)
	}
	return AppendBinary(dst, b)
}

// AppendBinary appends bytes in the form for those that are not text.
func AppendBinary(dst, b []byte) []byte {
	dst = append(dst, `{"base64":"`...)
	dst = base64.StdEncoding.AppendEncode(dst, b)
	return append(dst, `"}`...)
}

// AppendString writes valid UTF-8 with as few escapes as JSON allows;
// control characters, DEL included, never reach a terminal raw.
func AppendString(dst, b []byte) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, c := range b {
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, '\\', 'n')
		case c == '\t':
			dst = append(dst, '\\', 't')
		case c == '\r':
			dst = append(dst, '\\', 'r')
		case c < ' ' || c == 0x7F:
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

// nonNil turns nil into empty: the key of a header is never null.
func nonNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
