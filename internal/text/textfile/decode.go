package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// NewReader returns the text of r as UTF-8. It drops a byte order mark, and converts UTF-16
// and UTF-32 that have one. Other bytes, including line ends, pass unchanged; see CheckUTF8.
func NewReader(r io.Reader) io.Reader { return &decoder{in: bufio.NewReader(r)} }

type encoding struct {
	mark  string
	width int // bytes of a code unit
	order binary.ByteOrder
}

// UTF-32LE comes before UTF-16LE, whose mark is a prefix of its own.
var encodings = []encoding{
	{"\xef\xbb\xbf", 1, nil},
	{"\xff\xfe\x00\x00", 4, binary.LittleEndian},
	{"\x00\x00\xfe\xff", 4, binary.BigEndian},
	{"\xff\xfe", 2, binary.LittleEndian},
	{"\xfe\xff", 2, binary.BigEndian},
}

// A decoder converts its input to UTF-8 according to its byte order mark.
type decoder struct {
	in *bufio.Reader
	encoding
	decoded bytes.Buffer
	err     error
}

func (d *decoder) Read(p []byte) (int, error) {
	if d.width == 0 {
		d.readMark()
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

func (d *decoder) readMark() {
	d.width = 1
	if _, d.err = d.in.Peek(1); d.err != nil {
		return
	}
	for _, e := range encodings {
		if d.hasPrefix(e.mark) {
			d.in.Discard(len(e.mark))
			d.encoding = e
			return
		}
	}
}

// hasPrefix reads no further than the first mismatch, so that a short first line
// from a terminal is not held back.
func (d *decoder) hasPrefix(mark string) bool {
	for i := range len(mark) {
		if b, err := d.in.Peek(i + 1); err != nil || b[i] != mark[i] {
			return false
		}
	}
	return true
}

func (d *decoder) decodeRune() error {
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

func (d *decoder) unit() (rune, error) {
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
