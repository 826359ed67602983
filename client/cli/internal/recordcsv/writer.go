package recordcsv

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/recordjson"
)

// A Writer turns records into rows. It is not safe for concurrent use.
type Writer struct {
	names  []string
	fields []recordfilter.Field

	cell []byte // scratch
}

// NewWriter returns a writer of some fields, whose names are separated by commas.
func NewWriter(kind recordfilter.Kind, columns string) (*Writer, error) {
	w := new(Writer)
	for name := range strings.SplitSeq(columns, ",") {
		name = strings.TrimSpace(name)
		field, err := recordfilter.ParseField(kind, name)
		if err != nil {
			return nil, err
		}
		w.names, w.fields = append(w.names, name), append(w.fields, field)
	}
	return w, nil
}

// AppendHeading appends the names of the columns.
func (w *Writer) AppendHeading(dst []byte) []byte {
	for i, name := range w.names {
		dst = w.appendCell(dst, i, []byte(name))
	}
	return dst
}

// AppendRow appends the reader's record. A field that cannot be read gets what Reader.Values
// returns for it, and the first such error comes with the row.
func (w *Writer) AppendRow(dst []byte, r *recordfilter.Reader) (_ []byte, first error) {
	for i, field := range w.fields {
		values, err := r.Values(field)
		if first == nil {
			first = err
		}
		w.cell = w.cell[:0]
		for j, v := range values {
			if j > 0 {
				w.cell = append(w.cell, ", "...)
			}
			w.cell = appendText(w.cell, v.Text)
		}
		if needsGuard(w.cell) {
			w.cell = slices.Insert(w.cell, 0, guard)
		}
		dst = w.appendCell(dst, i, w.cell)
	}
	return dst, first
}

// appendCell writes as encoding/csv does, which took a third of an export's time.
func (w *Writer) appendCell(dst []byte, column int, cell []byte) []byte {
	isEmptyLine := len(cell) == 0 && len(w.fields) == 1 // which readers skip
	if isEmptyLine || len(cell) > 0 && cell[0] == ' ' || slices.ContainsFunc(cell, needsQuotes) {
		dst = append(dst, '"')
		for _, c := range cell {
			if dst = append(dst, c); c == '"' {
				dst = append(dst, c)
			}
		}
		dst = append(dst, '"')
	} else {
		dst = append(dst, cell...)
	}
	if column == len(w.fields)-1 {
		return append(dst, '\n')
	}
	return append(dst, ',')
}

func needsQuotes(c byte) bool { return c == '"' || c == ',' || c == '\r' || c == '\n' }

// appendText writes binary data as JSON lines do. So does it text that would drive a terminal.
func appendText(dst, text []byte) []byte {
	if slices.ContainsFunc(text, isControl) || !utf8.Valid(text) {
		return recordjson.AppendBinary(dst, text)
	}
	return append(dst, text...)
}

func isControl(c byte) bool { return c < ' ' && c != '\t' && c != '\n' && c != '\r' || c == 0x7f }
