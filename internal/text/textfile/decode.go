package textfile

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

// NewReader returns the text of r as UTF-8. It drops a byte order mark, and converts UTF-16
// and UTF-32 that have one. Other bytes, including line ends, pass unchanged; see CheckUTF8.
func NewReader(r io.Reader) io.Reader { return &textDecoder{in: bufio.NewReader(r)} }

// Lines returns the lines of a file of settings, decoded as by
// NewReader. CR is never data in such a file, so line ends may be mixed.
func Lines(b []byte) ([]string, error) {
	b, err := io.ReadAll(NewReader(bytes.NewReader(b)))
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
