package recordcsv

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/text/textfile"
)

// Only the beginning of a file decides its layout.
const sampleLines, sampleBytes = 100, 1 << 20

// Separators are those that a file may use, the likeliest first.
const Separators = ",;\t|"

// A sample is the first rows of a file, as one separator splits them.
type sample struct {
	separator rune
	rows      []sampleRow
	heading   int // the index in rows; what precedes it is a title
}

type sampleRow struct {
	line   int64
	cells  []string // without the spaces around them; nil if the row is broken
	err    error
	spaced bool // a space follows each separator
}

func newSample(lines []line, separator rune, keyColumn string) sample {
	s := sample{separator: separator}
	for r := newRows(nil, lines, separator); ; {
		cells, number, err := r.next()
		if _, isRow := errors.AsType[RowError](err); err != nil && !isRow {
			break
		}
		spaced := len(cells) > 1 && separator != '\t'
		for i := range cells {
			spaced = spaced && (i == 0 || strings.HasPrefix(cells[i], " "))
			cells[i] = strings.TrimSpace(cells[i])
		}
		s.rows = append(s.rows, sampleRow{number, cells, err, spaced})
	}
	s.heading = slices.IndexFunc(s.rows, func(r sampleRow) bool {
		return keyColumn != "" && slices.Contains(r.cells, keyColumn) && (countFilled(r.cells) > 1 || !s.isWide())
	})
	if s.heading < 0 && s.isWide() {
		s.heading = slices.IndexFunc(s.rows, func(r sampleRow) bool { return r.err != nil || countFilled(r.cells) > 1 })
	}
	s.heading = max(s.heading, 0)
	return s
}

// isWide reports whether the table has several columns. A title has one cell.
func (s sample) isWide() bool {
	wide := 0
	for _, r := range s.rows {
		if countFilled(r.cells) > 1 {
			wide++
		}
	}
	return wide > 1 || wide == 1 && len(s.rows) == 1
}

// fit says how well the separator suits the file: by the key's column, and then by the rows that are as wide as the heading.
func (s sample) fit(keyColumn string) (score int) {
	if len(s.rows) == 0 {
		return 0
	}
	names := s.rows[s.heading].cells
	if keyColumn != "" && slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, keyColumn) }) {
		score = sampleLines + 1
	}
	for _, r := range s.rows[s.heading:] {
		if len(names) > 1 && len(r.cells) == len(names) {
			score++
		}
	}
	return score
}

// names returns the heading's names. A column that has neither a name nor data gets "".
func (s sample) names(keyColumn string) ([]string, error) {
	heading := s.rows[s.heading]
	names := heading.cells
	if heading.err != nil {
		return nil, atLine(heading.line, "the heading is broken: %v", heading.err)
	}
	if err := textfile.CheckUTF8([]byte(strings.Join(names, ","))); err != nil {
		return nil, atLine(heading.line, "%v", err)
	}
	if keyColumn != "" && !slices.Contains(names, keyColumn) {
		return nil, s.missingColumn(keyColumn)
	}
	const advice = "if the line is a title, remove it or name the key's column"
	fitting := 0
	for _, r := range s.rows[s.heading+1:] {
		if r.err == nil && unnamedCell(names, r.cells) < 0 {
			fitting++
		}
	}
	if rest := s.rows[s.heading+1:]; fitting == 0 && len(rest) > 0 && rest[0].err == nil && keyColumn == "" {
		return nil, atLine(heading.line, "the heading has no name for column %d; %s", unnamedCell(names, rest[0].cells)+1, advice)
	}
	for i, name := range names {
		if name != "" && slices.Contains(names[:i], name) {
			return nil, atLine(heading.line, "the heading has two columns %.60q", name)
		}
		if strings.Contains(name, "\r") {
			return nil, atLine(heading.line, "the file mixes CR and LF as line ends; save it as CSV UTF-8")
		}
	}
	return names, nil
}

func (s sample) missingColumn(name string) error {
	for _, r := range s.rows {
		if i := slices.IndexFunc(r.cells, func(cell string) bool { return strings.EqualFold(cell, name) }); i >= 0 {
			return atLine(r.line, "the column is %.60q, not %.60q; letter case matters, since the heading names the fields of each record", r.cells[i], name)
		}
	}
	heading := s.rows[s.heading]
	return atLine(heading.line, "the heading has no column %.60q, only %.300s", name, fmt.Sprintf("%q", heading.cells))
}

// unnamedCell returns the index of the first cell with text in a column without a name, or -1.
func unnamedCell(names, cells []string) int {
	for i, cell := range cells {
		if (i >= len(names) || names[i] == "") && strings.TrimSpace(cell) != "" {
			return i
		}
	}
	return -1
}
