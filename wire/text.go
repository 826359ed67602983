package wire

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// A LineReader splits a stream of text into lines, however it was saved. It
// drops a byte order mark and converts UTF-16 and UTF-32 that have one to
// UTF-8. Other bytes pass unchanged; see CheckUTF8.
//
// The first line decides whether lines end in LF or CRLF, so a CR in an LF file
// is data. CR alone ends lines only in input without any LF.
type LineReader struct {
	scanner *bufio.Scanner
	max     int
	end     string // "" until the first line is complete
	line    int64
	tooLong bool // the beginning of the current line was discarded
}

// NewTextReader returns the text of r as UTF-8, decoded as by a LineReader. Line ends stay as they are.
func NewTextReader(r io.Reader) io.Reader { return &textDecoder{in: bufio.NewReader(r)} }

// NewLineReader returns a reader of lines of at most maxLineBytes.
func NewLineReader(r io.Reader, maxLineBytes int) *LineReader {
	return newLineReader(NewTextReader(r), maxLineBytes, "")
}

// NewRawLineReader returns a reader that splits at LF and changes no byte.
func NewRawLineReader(r io.Reader, maxLineBytes int) *LineReader {
	return newLineReader(r, maxLineBytes, "\n")
}

func newLineReader(r io.Reader, max int, end string) *LineReader {
	l := &LineReader{scanner: bufio.NewScanner(r), max: max, end: end}
	l.scanner.Buffer(make([]byte, min(max, 64<<10)), max+len("\r\n"))
	l.scanner.Split(l.split)
	return l
}

// Next returns the next line without its line end, valid until the next call.
// The error is io.EOF after the last line; any other names the line. A line cut
// short by a read error is not returned. A line above the limit gives TOO_LARGE,
// and the next call continues after it.
func (l *LineReader) Next() ([]byte, error) {
	ok := l.scanner.Scan()
	switch err := l.scanner.Err(); {
	case ok && !l.tooLong && len(l.scanner.Bytes()) <= l.max:
		l.line++
		return l.scanner.Bytes(), nil
	case ok:
		l.line++
		l.tooLong = false
		return nil, fmt.Errorf("line %d: %w", l.line, Errorf(CodeTooLarge, "the line is longer than %s", FormatSize(int64(l.max))))
	case err != nil:
		return nil, fmt.Errorf("after line %d: %w", l.line, err)
	}
	return nil, io.EOF
}

// Line returns the number of the line that Next returned last, from 1.
func (l *LineReader) Line() int64 { return l.line }

func (l *LineReader) split(b []byte, atEOF bool) (advance int, line []byte, err error) {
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
func (l *LineReader) discardExcess(b []byte) int {
	if len(b) <= l.max+1 {
		return 0
	}
	l.tooLong = true
	return len(b) - 1
}

// TextLines returns the lines of a file of settings, decoded as by a
// LineReader. CR is never data in such a file, so line ends may be mixed.
func TextLines(b []byte) ([]string, error) {
	b, err := io.ReadAll(NewTextReader(bytes.NewReader(b)))
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(b))
	switch {
	case err != nil:
		return nil, fmt.Errorf("line %d: %w", strings.Count(text, "\n")+1, err)
	case text == "":
		return nil, nil
	}
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n"), nil
}

// CheckUTF8 returns an error that names the likely encoding if b is not UTF-8.
func CheckUTF8(b []byte) error {
	if utf8.Valid(b) {
		return nil
	}
	for column := 1; ; column++ {
		r, n := utf8.DecodeRune(b)
		if r == utf8.RuneError && n == 1 {
			return fmt.Errorf("byte 0x%02X at column %d is not UTF-8: the encoding may be Latin-1 or Windows-1252; convert it with `iconv -f WINDOWS-1252 -t UTF-8`", b[0], column)
		}
		b = b[n:]
	}
}

// Unquote removes one pair of straight or typographic quotes around s. It
// interprets no escapes, so backslashes in paths stay.
func Unquote(s string) string {
	for _, q := range [][2]string{{`"`, `"`}, {"'", "'"}, {"“", "”"}, {"‘", "’"}} {
		rest, opened := strings.CutPrefix(s, q[0])
		if inner, closed := strings.CutSuffix(rest, q[1]); opened && closed && !strings.Contains(inner, q[1]) {
			return inner
		}
	}
	return s
}

type textEncoding struct {
	mark  string
	width int // bytes of a code unit
	order binary.ByteOrder
}

// UTF-32LE comes before UTF-16LE, whose mark is a prefix of its own.
var textEncodings = []textEncoding{
	{"\xef\xbb\xbf", 1, nil},
	{"\xff\xfe\x00\x00", 4, binary.LittleEndian},
	{"\x00\x00\xfe\xff", 4, binary.BigEndian},
	{"\xff\xfe", 2, binary.LittleEndian},
	{"\xfe\xff", 2, binary.BigEndian},
}

// A textDecoder converts its input to UTF-8 according to its byte order mark.
type textDecoder struct {
	in *bufio.Reader
	textEncoding
	decoded bytes.Buffer
	err     error
}

func (d *textDecoder) Read(p []byte) (int, error) {
	if d.width == 0 {
		d.detect()
	}
	if d.width == 1 && d.err == nil {
		return d.in.Read(p)
	}
	for d.err == nil && (d.decoded.Len() == 0 || d.in.Buffered() >= d.width) {
		d.err = d.decodeRune()
	}
	if d.decoded.Len() > 0 {
		return d.decoded.Read(p)
	}
	return 0, d.err
}

func (d *textDecoder) detect() {
	d.width = 1
	if _, d.err = d.in.Peek(1); d.err != nil {
		return
	}
	for _, e := range textEncodings {
		if d.hasPrefix(e.mark) {
			d.in.Discard(len(e.mark))
			d.textEncoding = e
			return
		}
	}
	if head, _ := d.in.Peek(min(d.in.Buffered(), 32)); unmarkedUTF16(head) {
		d.err = errors.New("the input looks like UTF-16 without a byte order mark; save it as UTF-8")
	}
}

// hasPrefix reads no further than the first mismatch, so that a short first line
// from a terminal is not held back.
func (d *textDecoder) hasPrefix(mark string) bool {
	for i := range len(mark) {
		if b, err := d.in.Peek(i + 1); err != nil || b[i] != mark[i] {
			return false
		}
	}
	return true
}

// unmarkedUTF16 reports whether head alternates between text and zero bytes.
func unmarkedUTF16(head []byte) bool {
	for i, c := range head {
		if i > 0 && (c == 0) == (head[i-1] == 0) || c != 0 && c < '\t' {
			return false
		}
	}
	return len(head) >= 8
}

func (d *textDecoder) decodeRune() error {
	r, err := d.unit()
	if err == nil && d.width == 2 && utf16.IsSurrogate(r) {
		low, _ := d.unit()
		if pair := utf16.DecodeRune(r, low); pair != utf8.RuneError {
			r = pair
		}
	}
	switch {
	case err != nil:
		return err
	case !utf8.ValidRune(r):
		return fmt.Errorf("invalid UTF-%d: 0x%X is not a character", 8*d.width, uint32(r))
	}
	d.decoded.WriteRune(r)
	return nil
}

func (d *textDecoder) unit() (rune, error) {
	b, err := d.in.Peek(d.width)
	defer d.in.Discard(len(b))
	switch {
	case err == io.EOF && len(b) > 0:
		return 0, fmt.Errorf("invalid UTF-%d: the input ends inside a character", 8*d.width)
	case err != nil:
		return 0, err
	case d.width == 2:
		return rune(d.order.Uint16(b)), nil
	}
	return rune(d.order.Uint32(b)), nil
}
