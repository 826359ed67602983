package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/text/units"
)

// A table is rows of text in aligned columns.
type table struct{ lines []string }

func newTable(columns ...string) *table { return &table{[]string{strings.Join(columns, "\t")}} }

// row adds a row. Control characters in its cells are escaped.
func (t *table) row(cells ...any) {
	text := make([]string, len(cells))
	for i, c := range cells {
		text[i] = printable(fmt.Sprint(c))
	}
	t.lines = append(t.lines, strings.Join(text, "\t"))
}

func (t *table) write(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, line := range t.lines {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return w.Flush()
}

// print writes v under -o json, and otherwise the tables.
func (f *flags) print(v any, tables ...*table) error {
	if f.json() {
		return writeJSON(f.out, v)
	}
	for i, t := range tables {
		if i > 0 {
			fmt.Fprintln(f.out)
		}
		if err := t.write(f.out); err != nil {
			return err
		}
	}
	return nil
}

// report writes v under -o json, and otherwise one line of text.
func (f *flags) report(v any, format string, args ...any) error {
	if f.json() {
		return writeJSON(f.out, v)
	}
	_, err := fmt.Fprintln(f.out, fmt.Sprintf(format, args...))
	return err
}

// printable quotes s if it could break a line or control a terminal.
func printable(s string) string {
	if !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// formatTime writes ms since the epoch for people; "-" if nothing has a time.
func formatTime(ms int64) string { return string(units.AppendTime(nil, ms)) }

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
