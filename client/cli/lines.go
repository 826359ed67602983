package cli

import (
	"bufio"
	"bytes"
	"fmt"
	"io"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A lineReader splits a stream of records into lines.
//
// The first line decides whether lines end in LF or CRLF, so a CR in an LF file
// is data. CR alone ends lines only in input without any LF.
type lineReader struct {
	scanner *bufio.Scanner
	max     int
	end     string // "" until the first line is complete
	line    int64
	tooLong bool // the beginning of the current line was discarded
}

// newLineReader returns a reader of the decoded text of r, in lines of at most maxLineBytes.
func newLineReader(r io.Reader, maxLineBytes int) *lineReader {
	return splitLines(textfile.NewReader(r), maxLineBytes, "")
}

// newRawLineReader returns a reader that splits at LF and changes no byte.
func newRawLineReader(r io.Reader, maxLineBytes int) *lineReader {
	return splitLines(r, maxLineBytes, "\n")
}

func splitLines(r io.Reader, max int, end string) *lineReader {
	l := &lineReader{scanner: bufio.NewScanner(r), max: max, end: end}
	l.scanner.Buffer(make([]byte, min(max, 64<<10)), max+len("\r\n"))
	l.scanner.Split(l.split)
	return l
}

// Next returns the next line without its line end, valid until the next call.
// The error is io.EOF after the last line; any other names the line. A line cut
// short by a read error is not returned. A line above the limit gives TOO_LARGE,
// and the next call continues after it.
func (l *lineReader) Next() ([]byte, error) {
	ok := l.scanner.Scan()
	switch err := l.scanner.Err(); {
	case ok && !l.tooLong && len(l.scanner.Bytes()) <= l.max:
		l.line++
		return l.scanner.Bytes(), nil
	case ok:
		l.line++
		l.tooLong = false
		return nil, fmt.Errorf("line %d: %w", l.line, wire.Errorf(wire.CodeTooLarge, "the line is longer than %s", units.FormatSize(int64(l.max))))
	case err != nil:
		return nil, fmt.Errorf("after line %d: %w", l.line, err)
	}
	return nil, io.EOF
}

// Line returns the number of the line that Next returned last, from 1.
func (l *lineReader) Line() int64 { return l.line }

func (l *lineReader) split(b []byte, atEOF bool) (advance int, line []byte, err error) {
	atEOF = atEOF && l.scanner.Err() == nil // a Scanner also sets it after a failed read
	if l.end == "" {
		switch i := bytes.IndexByte(b, '\n'); {
		case i > 0 && b[i-1] == '\r':
			l.end = "\r\n"
		case i >= 0:
			l.end = "\n"
		case atEOF || len(b) > l.max+1 && bytes.IndexByte(b[:len(b)-1], '\r') >= 0:
			l.end = "\r"
		default:
			return l.discardExcess(b), nil, nil
		}
	}
	switch i := bytes.IndexByte(b, l.end[len(l.end)-1]); {
	case i >= 0:
		advance, line = i+1, b[:i]
	case atEOF && len(b) > 0:
		advance, line = len(b), b
	default:
		return l.discardExcess(b), nil, nil
	}
	if l.end == "\r\n" {
		line = bytes.TrimSuffix(line, []byte("\r"))
	}
	return advance, line, nil
}

// discardExcess returns how many bytes of an unfinished line to drop. It keeps the
// last one, which may be the CR of a CRLF or the last of the input.
func (l *lineReader) discardExcess(b []byte) int {
	if len(b) <= l.max+1 {
		return 0
	}
	l.tooLong = true
	return len(b) - 1
}
