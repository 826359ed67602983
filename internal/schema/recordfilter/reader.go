package recordfilter

import (
	"bytes"
	"encoding/hex"
	"errors"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/internal/text/units"
)

// A Reader reads the fields of one record after another. It decodes and parses a key or value at most once.
// It is not safe for concurrent use.
type Reader struct {
	Decoder *schemaregistry.Decoder // may be nil

	record     *Record
	key, value content
	found      []Value
	scratch    []byte
	depth      int      // of visit
	nested     [][]byte // the parts of the levels that it is in
}

// A Value is what a field holds.
type Value struct {
	Text   []byte // nil for a null key, value or header; without the quotes of a JSON string
	number bool   // in JSON
}

// content is what is known of the current key or value.
type content struct {
	isDecoded, isParsed bool
	decoded             schemaregistry.Result

	document []byte   // nil unless it is a JSON object or array
	parts    [][]byte // those of document
	err      error    // why its members are unknown
}

// Reset turns to another record, which must not change while it is read.
func (r *Reader) Reset(record *Record) {
	r.record = record
	r.key, r.value = content{parts: r.key.parts[:0]}, content{parts: r.value.parts[:0]}
}

// Values returns what a field holds, valid until the next call. A missing field has no value. A repeated header and a
// path through an array may have several. A key or value is decoded; with an error, the result has its stored bytes.
func (r *Reader) Values(f Field) ([]Value, error) {
	record := r.record
	r.found = r.found[:0]
	text := r.scratch[:0]
	switch f.part {
	case key, value:
		if f.inJSON() {
			return r.members(f, false)
		}
		c, stored := r.decode(f.part)
		if c.decoded.JSON != nil {
			stored = c.decoded.Text()
		}
		return append(r.found, Value{Text: stored}), c.decoded.Err
	case header:
		for _, h := range record.Headers {
			if string(h.Key) == f.path {
				r.found = append(r.found, Value{Text: h.Value})
			}
		}
		return r.found, nil
	case keyBytes:
		text = hex.AppendEncode(text, record.Key)
	case topic:
		text = append(text, record.Topic...)
	case partition:
		text = strconv.AppendInt(text, int64(record.Partition), 10)
	case offset:
		text = strconv.AppendInt(text, int64(record.Offset), 10)
	case eventTime:
		text = units.AppendTime(text, record.Time)
	case reason:
		text = append(text, record.Reason...)
	}
	r.scratch, r.found = text, append(r.found, Value{Text: text})
	return r.found, nil
}

// decode returns the content and the stored bytes of the key or the value.
func (r *Reader) decode(p part) (*content, []byte) {
	c, stored := &r.value, r.record.Value
	if p == key {
		c, stored = &r.key, r.record.Key
	}
	if !c.isDecoded && r.Decoder != nil {
		of := schemaregistry.Subject{Topic: handlertopic.Origin(r.record.Topic, r.record.Headers), Key: p == key}
		c.isDecoded, c.decoded = true, r.Decoder.Decode(of, stored)
	}
	return c, stored
}

// members returns the values at a field's path. If spread, an array there also yields its elements.
func (r *Reader) members(f Field, spread bool) ([]Value, error) {
	c, stored := r.decode(f.part)
	if !c.isParsed {
		c.isParsed, c.err = true, c.parse(stored, r.Decoder != nil)
	}
	r.found = r.found[:0]
	if c.document != nil {
		r.descend(c.document[0] == '{', c.parts, f.path, spread)
	}
	return r.found, c.err
}

var (
	errNoRegistry = errors.New("the bytes name a schema, but no schema registry is set")
	errBinary     = errors.New("the bytes are neither JSON nor in a schema registry's format")
	errInvalid    = errors.New("the JSON is invalid")
)

// parse finds the members. Text that does not begin like an object or an array certainly has none.
func (c *content) parse(stored []byte, hasRegistry bool) error {
	text := c.decoded.JSON
	if text == nil {
		text = bytes.TrimSpace(bytes.TrimPrefix(stored, []byte("\uFEFF")))
	}
	switch {
	case c.decoded.Err != nil:
		return c.decoded.Err
	case isComposite(text):
		if !recordjson.IsValid(text) {
			return errInvalid
		}
		c.document, c.parts = text, recordjson.AppendParts(c.parts, text)
	case !hasRegistry && schemaregistry.IsFramed(stored):
		return errNoRegistry
	case !utf8.Valid(text) || bytes.ContainsFunc(text, isBinary):
		return errBinary
	}
	return nil
}

func isComposite(text []byte) bool { return len(text) > 0 && (text[0] == '{' || text[0] == '[') }

func isBinary(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' }

// descend adds the values at a path below an object or array. Names are compared with the whole
// path, so they may contain dots. A step that is no index applies to each element of an array.
func (r *Reader) descend(isObject bool, parts [][]byte, path string, spread bool) {
	if isObject {
		for i := 0; i+1 < len(parts); i += 2 {
			name := recordjson.Text(parts[i])
			if n := len(name); n <= len(path) && path[:n] == string(name) && (n == len(path) || path[n] == '.') {
				r.visit(parts[i+1], path[min(n+1, len(path)):], spread)
			}
		}
		return
	}
	step, rest, _ := strings.Cut(path, ".")
	if index, err := strconv.ParseUint(step, 10, 31); err == nil {
		parts, path = parts[min(int(index), len(parts)):min(int(index)+1, len(parts))], rest
	}
	for _, element := range parts {
		r.visit(element, path, spread)
	}
}

// maxDepth bounds the levels that a path descends, since each parses what lies below it again.
const maxDepth = 100

func (r *Reader) visit(text []byte, path string, spread bool) {
	if path == "" {
		r.found = append(r.found, Value{recordjson.Text(text), text[0] == '-' || '0' <= text[0] && text[0] <= '9'})
	}
	if r.depth < maxDepth && (path != "" && isComposite(text) || spread && text[0] == '[') {
		above := len(r.nested)
		r.nested = recordjson.AppendParts(r.nested, text)
		r.depth++
		r.descend(text[0] == '{', r.nested[above:], path, spread)
		r.depth--
		r.nested = r.nested[:above]
	}
}
