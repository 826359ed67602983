package recordjson

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// maxTextBytes holds any record that AppendLine writes: an escape takes six bytes for one.
const maxTextBytes = 96 << 20

// A Splitter cuts input into JSON objects: one on each line, pretty-printed,
// or the elements of one array. It holds one of them at a time, however long their line is.
//
// It does not validate them. Broken text comes out as a piece of its own, so that the
// records after it survive, whereas a jsontext.Decoder stops at the first error.
type Splitter struct {
	in       *bufio.Reader
	err      error // has ended the input
	maxBytes int   // of a piece
	lines    int64 // line ends read so far
	sawLF    bool  // from now on, a CR alone ends no line
	inArray  bool

	piece []byte // cut off after maxBytes+1
	line  int64  // on which it began
}

// NewSplitter returns a splitter of text in any encoding that textfile.NewReader takes.
func NewSplitter(in io.Reader) *Splitter {
	return &Splitter{in: bufio.NewReader(textfile.NewReader(in)), maxBytes: maxTextBytes}
}

// Line returns the line on which the last piece began.
func (s *Splitter) Line() int64 { return s.line }

// Next returns the next piece, valid until the next call, or io.EOF. A piece that is too long
// for any record gives TOO_LARGE, and the next call continues after it.
func (s *Splitter) Next() ([]byte, error) {
	s.piece = s.piece[:0]
	if s.skipSeparators() {
		s.line = s.lines + 1
		if s.peek() == '{' {
			s.readObject()
		} else {
			s.readStray()
		}
	}
	switch {
	case s.err != nil && s.err != io.EOF:
		return nil, fmt.Errorf("after line %d: %w", s.lines, s.err)
	case len(s.piece) > s.maxBytes:
		return nil, fmt.Errorf("line %d: %w", s.line, wire.Errorf(wire.CodeTooLarge, "the record's JSON is longer than %s", units.FormatSize(int64(s.maxBytes))))
	case len(s.piece) > 0:
		return s.piece, nil
	case s.inArray:
		return nil, fmt.Errorf("line %d: the input ends inside a JSON array", max(s.line, s.lines))
	}
	return nil, io.EOF
}

// skipSeparators reports whether a piece follows them.
func (s *Splitter) skipSeparators() bool {
	const byteOrderMark = "\uFEFF" // concatenated files have one each
	for {
		switch c := s.peek(); {
		case s.err != nil:
			return false
		case isSpace(c) || c == ',' || c == 0x1A: // 0x1A ends old Windows files
			s.read()
		case c == '[' && s.line == 0 && !s.inArray, c == ']' && s.inArray:
			s.inArray = !s.inArray
			s.read()
		case c == byteOrderMark[0]:
			if b, _ := s.in.Peek(len(byteOrderMark)); string(b) != byteOrderMark {
				return true
			}
			s.in.Discard(len(byteOrderMark))
		default:
			return true
		}
	}
}

// readObject reads up to the closing brace, or up to a line that begins the next record.
func (s *Splitter) readObject() {
	var n nesting
	var last byte   // other than a space
	pretty := false // the first line holds only the brace
	for s.peek(); s.err == nil; s.peek() {
		text, _ := s.in.Peek(s.in.Buffered())
		text = text[:n.scan(text)]
		s.keep(text...)
		if trimmed := bytes.TrimRight(text, " \t"); len(trimmed) > 0 {
			last = trimmed[len(trimmed)-1]
		}
		s.in.Discard(len(text))
		if n.depth == 0 {
			s.readTrailer()
			return
		}
		if len(text) > 0 {
			continue
		}
		c := s.read()
		s.keep(c)
		if c != '\n' {
			continue
		}
		n = nesting{depth: n.depth} // no string spans lines
		if s.lines == s.line {
			pretty = last == '{' && n.depth == 1
		}
		if expectsValue := last == ':' || last == '[' || last == ','; s.peek() == '{' && !(pretty && expectsValue) {
			return // cut short
		}
	}
}

// readTrailer attaches stray text behind an object, so that a record with a misplaced
// brace is refused as a whole.
func (s *Splitter) readTrailer() {
	comma := false
	for {
		switch c := s.peek(); {
		case s.err != nil, c == '\n', c == '{', s.inArray && c == ']':
			return
		case c == '\r' && !s.sawLF: // read tells whether it ends the line
			if s.read() == '\n' {
				return
			}
		case isSpace(c) || c == ',':
			comma = comma || c == ','
			s.read()
		case s.inArray && comma && c != '"': // the next element, and not the name of a field
			return
		default:
			if comma {
				s.keep(',')
			}
			s.readStray()
			return
		}
	}
}

// readStray reads the rest of the line. In an array it stops before the next object,
// since all the other records may be on this line.
func (s *Splitter) readStray() {
	var n nesting
	var last byte // other than a space
	for {
		c := s.peek()
		if s.inArray && n.depth <= 0 && !n.inString && (c == ']' || c == '{' && last == ',') {
			return
		}
		if c = s.read(); s.err != nil || c == '\n' {
			return
		}
		s.keep(c)
		n.step(c)
		if !isSpace(c) {
			last = c
		}
	}
}

func (s *Splitter) keep(text ...byte) {
	text = text[:min(len(text), s.maxBytes+1-len(s.piece))]
	if size := len(s.piece) + len(text); size > cap(s.piece) && size > s.maxBytes/16 {
		s.piece = slices.Grow(s.piece, s.maxBytes+1-len(s.piece)) // small steps would leave thrice that as garbage
	}
	s.piece = append(s.piece, text...)
}

// read returns the next byte, and LF for any line end. At the end of the input it sets s.err.
func (s *Splitter) read() (c byte) {
	if s.err != nil {
		return 0
	}
	c, s.err = s.in.ReadByte()
	switch {
	case c == '\n':
		s.sawLF = true
	case c != '\r' || s.sawLF || s.peek() == '\n':
		return c
	}
	s.lines++
	return '\n'
}

// peek returns the next byte without consuming it. At the end of the input it sets s.err.
func (s *Splitter) peek() (c byte) {
	if s.err != nil {
		return 0
	}
	if c, s.err = s.in.ReadByte(); s.err == nil {
		s.in.UnreadByte()
	}
	return c
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

// nesting tracks a position in JSON text that may be invalid.
type nesting struct {
	depth             int
	inString, escaped bool
}

// scan returns how many bytes it has passed: up to a line end, or through the last closing bracket.
func (n *nesting) scan(text []byte) int {
	for i, c := range text {
		if c == '\n' || c == '\r' {
			return i
		}
		if n.step(c); n.depth == 0 {
			return i + 1
		}
	}
	return len(text)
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
