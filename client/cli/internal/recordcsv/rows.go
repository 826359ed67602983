package recordcsv

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// Lines is a source of text without line ends. It continues after a line that it refuses with TOO_LARGE.
type Lines interface {
	Next() ([]byte, error)
	Line() int64
}

// A RowError concerns one row. Reading continues after it.
type RowError struct{ error }

// maxRowBytes is more than a record can hold. It bounds what a quote that is never closed takes in.
const maxRowBytes = 16 << 20

var (
	errLongRow  = errors.New("the row is too long for a record; is a closing quote missing?")
	errNoSample = errors.New("the sample has ended")
)

// A line is a result of Lines.Next.
type line struct {
	number int64
	text   []byte // with its line feed
	err    error
}

// rows splits lines into cells. It hands encoding/csv one line at a time, so that it can go
// back to the second line of a broken row, whose open quote has taken in the rows after it.
type rows struct {
	source Lines  // nil: there are only those in ahead
	ahead  []line // precede those of source
	csv    *csv.Reader

	taken  []line // by the current row
	bytes  int    // of taken
	unread []byte // of its last line
}

func newRows(source Lines, ahead []line, separator rune) *rows {
	r := &rows{source: source, ahead: ahead}
	r.csv = csv.NewReader(r)
	r.csv.Comma, r.csv.FieldsPerRecord = separator, -1
	return r
}

func nextLine(source Lines) line {
	text, err := source.Next()
	return line{source.Line(), slices.Concat(text, []byte("\n")), err}
}

// Read serves r.csv.
func (r *rows) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		var l line
		switch {
		case r.bytes > maxRowBytes:
			return 0, errLongRow
		case len(r.ahead) > 0:
			l, r.ahead = r.ahead[0], r.ahead[1:]
		case r.source == nil:
			return 0, errNoSample
		default:
			l = nextLine(r.source)
		}
		if l.err == nil && len(r.taken) == 0 && len(bytes.TrimSpace(l.text)) == 0 {
			continue
		}
		if r.taken = append(r.taken, l); l.err != nil {
			return 0, l.err
		}
		r.unread, r.bytes = l.text, r.bytes+len(l.text)
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// next returns the next row that has a cell with text, and its first line. It returns a RowError, io.EOF or an error of the input.
func (r *rows) next() (cells []string, number int64, err error) {
	for err == nil && countFilled(cells) == 0 {
		r.taken, r.bytes = r.taken[:0], 0
		cells, err = r.csv.Read()
	}
	if len(r.taken) == 0 {
		return nil, 0, err
	}
	parse, isBroken := errors.AsType[*csv.ParseError](err)
	switch {
	case isBroken && parse.Err == csv.ErrBareQuote:
		err = errors.New("a cell has a quote, but is not in quotes; write it as \"5\"\" disk\"")
	case isBroken:
		err = errors.New("a cell in quotes does not end with a quote and a separator")
	case errors.Is(err, wire.CodeTooLarge):
		err = errLongRow
	case err != errLongRow:
		return cells, r.taken[0].number, err
	}
	if len(r.taken) > 1 {
		r.ahead = slices.Concat(r.taken[1:], r.ahead)
	}
	return nil, r.taken[0].number, RowError{err}
}

func countFilled(cells []string) (n int) {
	for _, cell := range cells {
		if strings.TrimSpace(cell) != "" {
			n++
		}
	}
	return n
}

// atLine is for the errors that end the input.
func atLine(number int64, format string, args ...any) error {
	return fmt.Errorf("line %d: %w", number, fmt.Errorf(format, args...))
}
