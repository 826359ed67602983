package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/cli/internal/recordcsv"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// maxLine is the longest input line, in bytes, inclusive: no record is larger.
const maxLine = 16 << 20

// A recordReader returns the text of one record at a time, and its line number.
// It continues after an error for which badRecord returns a cause.
type recordReader interface {
	Next() ([]byte, error)
	Line() int64
}

// badRecord returns why one record cannot be read, or nil if err ends the input.
func badRecord(err error) error {
	if tooLong, ok := errors.AsType[*wire.Error](err); ok && tooLong.Code == wire.CodeTooLarge {
		return tooLong
	}
	if row, ok := errors.AsType[recordcsv.RowError](err); ok {
		return row
	}
	return nil
}

// A source turns input text into records.
type source struct {
	format        *string // value of --input
	topic         string
	delimiter     string // between key and value; "": lines have no key
	key           []byte
	headers       []wire.Header
	partition     int // -1: by key
	keepPartition bool
	emptyIsNull   bool
	warned        bool // about the encoding
	csv           recordcsv.Reader
}

func newSource(f *flags) *source {
	s := &source{}
	s.format = f.Choice("input", "input format: lines, jsonl, csv or raw; see above", "lines", "jsonl", "json", "csv", "raw")
	f.StringVar(&s.csv.KeyColumn, "key-column", "", "the column of --input csv that has each record's key")
	f.Func("separator", `between the cells of --input csv: , ; | or '\t' (default: the one that fits the file)`, func(v string) error {
		if v = unescape(v); len(v) != 1 || !strings.Contains(recordcsv.Separators, v) {
			return errors.New(`expected , ; | or '\t'`)
		}
		s.csv.Separator = rune(v[0])
		return nil
	})
	f.Func("k", "key of every record", func(v string) error { s.key = []byte(v); return nil })
	f.Func("K", `delimiter between key and value, such as : or '\t'`, func(v string) error { s.delimiter = unescape(v); return nil })
	f.Func("H", "a header of every record, key=value or key:value; may be repeated", func(v string) error {
		h, err := parseHeaders(list{v})
		s.headers = append(s.headers, h...)
		return err
	})
	f.IntVar(&s.partition, "p", -1, "partition of every record (default: by the hash of its key)")
	f.BoolVar(&s.keepPartition, "keep-partition", false, "send each JSON record to the partition it names")
	f.BoolVar(&s.emptyIsNull, "Z", false, "send an empty value as null")
	f.keyHexFlag("k")
	f.Alias("k", "key")
	f.Alias("K", "key-delimiter")
	f.Alias("H", "header")
	f.Alias("p", "partition")
	f.Alias("Z", "tombstone")
	return s
}

// bind checks the flags against the topic.
func (s *source) bind(ctx context.Context, f *flags, c *client.Client, topic string) error {
	s.topic = topic
	switch n, err := c.Partitions(ctx, topic); {
	case err != nil:
		return err
	case f.IsSet("p") && s.partition < 0 || s.partition >= int(n):
		return usageError("-p %d: topic %s has partitions 0 to %d", s.partition, topic, n-1)
	case s.keepPartition && (!s.isJSON() || f.IsSet("p")):
		return usageError("--keep-partition requires --input jsonl and excludes -p")
	case *s.format != "csv":
		return f.forbid("needs --input csv", "key-column", "separator")
	case f.IsSet("key-column") && (s.csv.KeyColumn == "" || s.key != nil):
		return usageError("--key-column needs a name, and excludes -k")
	}
	s.csv.Notes = f.notes
	return f.forbid("cannot be used with --input csv; see --key-column and --separator", "K")
}

func (s *source) isJSON() bool { return strings.HasPrefix(*s.format, "json") }

func (s *source) reader(in io.Reader) recordReader {
	switch {
	case *s.format == "raw":
		return newRawLineReader(in, maxLine)
	case *s.format == "csv":
		s.csv.Lines = newLineReader(in, maxLine)
		return &s.csv
	case s.isJSON():
		return recordjson.NewSplitter(in)
	}
	return newLineReader(in, maxLine)
}

// skips reports whether text is a blank line among keyed ones.
func (s *source) skips(text []byte) bool {
	return s.delimiter != "" && len(bytes.TrimSpace(text)) == 0 && !bytes.Contains(text, []byte(s.delimiter))
}

// warnEncoding reports the first line that is not UTF-8. Records are bytes, so
// it is sent, but its key differs from the same key in UTF-8.
func (s *source) warnEncoding(notes io.Writer, line int64, text []byte) {
	if s.warned || *s.format != "lines" {
		return
	}
	if err := textfile.CheckUTF8(text); err != nil {
		s.warned = true
		fmt.Fprintf(notes, "warning: line %d is sent unchanged, but %v (use --input raw for binary data)\n", line, err)
	}
}

func (s *source) record(text []byte) (client.Record, error) {
	r := client.Record{Topic: s.topic, Key: s.key, Headers: s.headers}
	if s.partition >= 0 {
		r.Partition, r.Pinned = int32(s.partition), true
	}
	if s.isJSON() {
		l, hasTime, err := recordjson.ParseLine(text)
		if errors.Is(err, recordjson.ErrUnknownField) {
			err = fmt.Errorf("%w (--input lines stores each line as it is)", err)
		}
		if err != nil {
			return r, err
		}
		r.Key, r.Value = l.Key, l.Value
		r.Headers = append(l.Headers, s.headers...)
		if s.keepPartition && l.Partition != -1 {
			r.Partition, r.Pinned = l.Partition, true
		}
		if hasTime {
			r.Time = time.UnixMilli(l.Time)
		}
		if s.key != nil {
			r.Key = s.key
		}
	} else {
		r.Value = text
		if s.csv.KeyColumn != "" {
			r.Key = s.csv.Key()
		}
		if s.delimiter != "" {
			var ok bool
			if r.Key, r.Value, ok = bytes.Cut(text, []byte(s.delimiter)); !ok {
				return r, fmt.Errorf("no %q between key and value", s.delimiter)
			}
		}
	}
	if s.emptyIsNull && len(r.Value) == 0 {
		r.Value = nil
	}
	return r, nil
}
