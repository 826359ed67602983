package recordcsv

import (
	"strings"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/recordjson"
)

// A Writer turns records into rows. It is not safe for concurrent use.
type Writer struct {
	names  []string
	fields []recordfilter.Field

	cells []string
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
func (w *Writer) AppendHeading(dst []byte) []byte { return appendCells(dst, w.names) }

// AppendRow appends the reader's record. A field that cannot be read gets what Reader.Values
// returns for it, and the first such error comes with the row.
func (w *Writer) AppendRow(dst []byte, r *recordfilter.Reader) (_ []byte, first error) {
	w.cells = w.cells[:0]
	for _, field := range w.fields {
		values, err := r.Values(field)
		if first == nil {
			first = err
		}
		w.cells = append(w.cells, guard(cellOf(values)))
	}
	return appendCells(dst, w.cells), first
}

// appendCells writes as encoding/csv does, which took a third of an export's time.
func appendCells(dst []byte, cells []string) []byte {
	for _, cell := range cells {
		isEmptyLine := cell == "" && len(cells) == 1 // which readers skip
		if !isEmptyLine && !strings.HasPrefix(cell, " ") && !strings.ContainsAny(cell, "\",\r\n") {
			dst = append(append(dst, cell...), ',')
			continue
		}
		dst = append(dst, '"')
		for _, c := range []byte(cell) {
			if dst = append(dst, c); c == '"' {
				dst = append(dst, c)
			}
		}
		dst = append(dst, '"', ',')
	}
	dst[len(dst)-1] = '\n'
	return dst
}

func cellOf(values []recordfilter.Value) string {
	if len(values) == 1 {
		return textOf(values[0].Text)
	}
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = textOf(v.Text)
	}
	return strings.Join(texts, ", ")
}

// textOf writes binary data as JSON lines do. So does it text that would drive a terminal.
func textOf(b []byte) string {
	for _, c := range b {
		if c < ' ' && c != '\t' && c != '\n' && c != '\r' || c == 0x7f {
			return string(recordjson.AppendBinary(nil, b))
		}
	}
	if !utf8.Valid(b) {
		return string(recordjson.AppendBinary(nil, b))
	}
	return string(b)
}
