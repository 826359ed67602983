package recordcsv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/internal/text/textfile"
)

// A Reader turns each row below a file's heading into a JSON object of strings. Set its exported fields before use.
type Reader struct {
	Lines     Lines
	KeyColumn string    // "": none
	Separator rune      // 0: the one of Separators that fits the file
	Notes     io.Writer // learns of a title that is skipped

	rows   *rows // nil until the heading is read
	names  []string
	line   int64
	key    []byte
	object []byte
}

// Line returns the line on which the last row began.
func (r *Reader) Line() int64 { return r.line }

// Key returns the last row's cell in KeyColumn, valid until the next call of Next.
func (r *Reader) Key() []byte { return r.key }

// Next returns the next object, valid until the next call. It returns a RowError, io.EOF, or an error that ends the input.
func (r *Reader) Next() ([]byte, error) {
	if r.rows == nil {
		if err := r.readHeading(); err != nil {
			return nil, err
		}
	}
	for {
		cells, line, err := r.rows.next()
		if r.line = line; err != nil {
			return nil, err
		}
		if r.repeatsHeading(cells) {
			continue
		}
		if err := r.encode(cells); err != nil {
			return nil, RowError{err}
		}
		return r.object, nil
	}
}

func (r *Reader) readHeading() error {
	var lines []line
	for size := 0; len(lines) < sampleLines && size < sampleBytes; {
		l := nextLine(r.Lines)
		if lines, size = append(lines, l), size+len(l.text); l.err != nil {
			break
		}
	}
	separators := Separators
	if named, ok := bytes.CutPrefix(bytes.Trim(lines[0].text, "\"\n"), []byte("sep=")); ok && len(named) == 1 && strings.Contains(Separators, string(named)) {
		separators, lines = string(named), lines[1:] // as Excel understands it
	}
	if r.Separator != 0 {
		separators = string(r.Separator)
	}
	var best sample
	for i, separator := range separators {
		if s := newSample(lines, separator, r.KeyColumn); i == 0 || s.fit(r.KeyColumn) > best.fit(r.KeyColumn) {
			best = s
		}
	}
	if len(best.rows) == 0 {
		if err := lines[len(lines)-1].err; err != nil {
			return err
		}
		return fmt.Errorf("the first %d lines have no heading", len(lines))
	}
	var err error
	if r.names, err = best.names(r.KeyColumn); err != nil {
		return err
	}
	r.rows = newRows(r.Lines, lines, best.separator)
	for range best.heading + 1 {
		_, r.line, _ = r.rows.next() // the sample has read them before
	}
	r.rows.csv.TrimLeadingSpace = best.rows[best.heading].spaced
	if best.heading > 0 {
		fmt.Fprintf(r.Notes, "the heading is on line %d; what is above it is not sent\n", r.line)
	}
	return nil
}

// repeatsHeading is true where files have been joined.
func (r *Reader) repeatsHeading(cells []string) bool {
	return len(cells) > 1 && slices.EqualFunc(cells, r.names, func(cell, name string) bool {
		return strings.TrimSpace(strings.TrimPrefix(cell, "\uFEFF")) == name
	})
}

func (r *Reader) encode(cells []string) error {
	if i := unnamedCell(r.names, cells); i >= 0 {
		return fmt.Errorf("cell %d is in a column without a name; is a separator inside a cell not in quotes?", i+1)
	}
	if len(cells) < len(r.names) && countFilled(r.names[len(cells):]) > 0 {
		return fmt.Errorf("the row has %d cells, and the heading %d", len(cells), len(r.names))
	}
	r.object = append(r.object[:0], '{')
	for i, name := range r.names {
		if name == "" {
			continue
		}
		cell := unguard([]byte(cells[i]))
		if err := textfile.CheckUTF8(cell); err != nil {
			return err
		}
		if name == r.KeyColumn {
			if r.key = cell; len(bytes.TrimSpace(cell)) == 0 {
				return errors.New("the key's cell is empty")
			}
		}
		r.object = append(recordjson.AppendString(r.object, []byte(name)), ':')
		r.object = append(recordjson.AppendString(r.object, cell), ',')
	}
	r.object[len(r.object)-1] = '}'
	return nil
}
