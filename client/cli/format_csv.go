package cli

import (
	"github.com/teralog/teralog/client/cli/internal/recordcsv"
	"github.com/teralog/teralog/internal/schema/recordfilter"
)

// A csvFormat is -o csv.
type csvFormat struct {
	f       *flags
	kind    recordfilter.Kind
	columns *string
	writer  *recordcsv.Writer // nil for another format
}

func newCSVFormat(f *flags, kind recordfilter.Kind, columns string) *csvFormat {
	return &csvFormat{f: f, kind: kind, columns: f.String("columns", columns, "the fields of -o csv, separated by commas; they are those of --filter")}
}

// open returns the heading, or nil for another format.
func (c *csvFormat) open() (heading []byte, err error) {
	if c.f.format != "csv" {
		return nil, c.f.forbid("needs -o csv", "columns")
	}
	if c.writer, err = recordcsv.NewWriter(c.kind, *c.columns); err != nil {
		return nil, usageError("--columns: %w", err)
	}
	return c.writer.AppendHeading(nil), nil
}

// appendRow appends a record that s has just selected. It appends nothing with an error.
func (c *csvFormat) appendRow(dst []byte, s *recordSelector, r *recordfilter.Record) ([]byte, error) {
	if len(s.Filter) == 0 {
		s.Reset(r)
	}
	row, unreadable := c.writer.AppendRow(dst, &s.Reader)
	if err := registryError(s.Count(unreadable)); err != nil {
		return dst, err
	}
	return row, nil
}
