package recordjson

import (
	"bytes"
	"fmt"
	"io"

	"github.com/teralog/teralog/wire"
)

// nesting tracks a position in JSON text.
type nesting struct {
	depth             int
	inString, escaped bool
}

func (n *nesting) step(c byte) {
	switch {
	case n.escaped:
		n.escaped = false
	case n.inString:
		n.inString, n.escaped = c != '"', c == '\\'
	case c == '"':
		n.inString = true
	case c == '{' || c == '[':
		n.depth++
	case c == '}' || c == ']':
		n.depth--
	}
}

// A Splitter cuts input into JSON objects: one on each line, pretty-printed,
// or the elements of one array. It does not validate them. Broken text comes out
// as a piece of its own, so that the records after it survive.
type Splitter struct {
	lines   *wire.LineReader
	rest    []byte // of the current line
	object  []byte
	line    int64
	inArray bool
}

const maxRecordBytes = 16 << 20

// NewSplitter returns a splitter of text in any encoding that wire.LineReader takes.
func NewSplitter(in io.Reader) *Splitter {
	return &Splitter{lines: wire.NewLineReader(in, maxRecordBytes)}
}

// Line returns the line on which the last piece began.
func (s *Splitter) Line() int64 { return s.line }

// Next returns the next piece, valid until the next call, or io.EOF.
func (s *Splitter) Next() (piece []byte, err error) {
	for {
		// Concatenated files have a byte order mark each; 0x1A ends old Windows files.
		switch s.rest = bytes.TrimLeft(s.rest, " \t\r,\x1a\uFEFF"); {
		case len(s.rest) == 0:
			if s.rest, err = s.lines.Next(); err == io.EOF && s.inArray {
				return nil, fmt.Errorf("line %d: the input ends inside a JSON array", s.lines.Line())
			} else if err != nil {
				return nil, err
			}
		case s.rest[0] == '[' && s.line == 0 && !s.inArray, s.rest[0] == ']' && s.inArray:
			s.inArray, s.rest = !s.inArray, s.rest[1:]
		case s.rest[0] == '{':
			s.line = s.lines.Line()
			return s.readObject()
		default:
			s.line, piece, s.rest = s.lines.Line(), s.rest, nil
			return piece, nil
		}
	}
}

func (s *Splitter) readObject() (_ []byte, err error) {
	var n nesting
	s.object = s.object[:0]
	pretty := len(bytes.TrimSpace(s.rest)) == 1
	for {
		for i, c := range s.rest {
			if n.step(c); n.depth == 0 {
				return s.finish(i + 1), nil
			}
		}
		s.object, n = append(append(s.object, s.rest...), '\n'), nesting{depth: n.depth}
		switch s.rest, err = s.lines.Next(); {
		case err == io.EOF, bytes.HasPrefix(s.rest, []byte("{")) && !(pretty && expectsValue(s.object)):
			return s.object, nil // cut short
		case err != nil:
			return nil, err
		case len(s.object) > maxRecordBytes:
			return nil, fmt.Errorf("the record that starts on line %d is longer than %s", s.line, wire.FormatSize(maxRecordBytes))
		}
	}
}

// finish ends the object after n bytes of the line. Stray text behind it stays
// attached, so that a record with a misplaced brace is refused as a whole.
func (s *Splitter) finish(n int) []byte {
	if after := bytes.TrimLeft(s.rest[n:], " \t\r,"); len(after) > 0 && after[0] != '{' && !(after[0] == ']' && s.inArray) {
		n = len(s.rest)
	}
	s.object, s.rest = append(s.object, s.rest[:n]...), s.rest[n:]
	return s.object
}

func expectsValue(text []byte) bool {
	text = bytes.TrimSpace(text)
	return bytes.ContainsAny(text[len(text)-1:], ":[,")
}
