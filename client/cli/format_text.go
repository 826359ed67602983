package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// A fieldFormatter appends a key, a value or a part of a header in the text format.
type fieldFormatter func(dst, b []byte) []byte

// fieldFormatterFor treats JSON specially only at a terminal, because scripts rely on the quoting.
func fieldFormatterFor(out io.Writer) fieldFormatter {
	if isTerminal(out) {
		return appendReadable
	}
	return appendText
}

// appendText writes bytes for a person: null and empty told apart, nothing
// that would drive a terminal.
func appendText(dst, b []byte) []byte {
	switch {
	case b == nil:
		return append(dst, "(null)"...)
	case len(b) == 0:
		return append(dst, "(empty)"...)
	}
	quoted := strconv.AppendQuote(dst, string(b))
	if string(quoted[len(dst)+1:len(quoted)-1]) == string(b) {
		return append(dst, b...) // nothing needed an escape
	}
	return quoted
}

// appendReadable is appendText, but writes a JSON object or array as equivalent JSON on one line.
// A JSON string stays quoted, since it would look like other text that appendText has quoted.
func appendReadable(dst, b []byte) []byte {
	text := bytes.TrimSpace(b)
	structured := len(text) > 0 && (text[0] == '{' || text[0] == '[')
	var compact bytes.Buffer
	if !structured || !utf8.Valid(b) || json.Compact(&compact, b) != nil {
		return appendText(dst, b)
	}
	if bytes.ContainsAny(b, "\t\r\n") {
		b = compact.Bytes()
	}
	for _, r := range string(b) {
		if strconv.IsPrint(r) {
			dst = utf8.AppendRune(dst, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			dst = fmt.Appendf(dst, `\u%04x`, unit)
		}
	}
	return dst
}
