package textfile

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Lines returns the lines of a file of settings, decoded as by NewReader and TrimMark.
// CR is never data in such a file, so line ends may be mixed.
func Lines(b []byte) (lines []string, err error) {
	b, err = io.ReadAll(NewReader(bytes.NewReader(b)))
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(b))
	if err != nil {
		return nil, fmt.Errorf("line %d: %w", strings.Count(text, "\n")+1, err)
	}
	for line := range strings.Lines(text) {
		lines = append(lines, TrimMark(strings.TrimSuffix(line, "\n")))
	}
	return lines, nil
}

// TrimMark removes a byte order mark from the start of a line. Concatenating files leaves one there.
func TrimMark(line string) string { return strings.TrimPrefix(line, "\uFEFF") }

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
