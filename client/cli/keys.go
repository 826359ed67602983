package cli

import (
	"encoding/hex"
	"errors"
	"strings"

	"github.com/teralog/teralog/internal/text/textfile"
)

// keyHexFlag adds --key-hex, which sets the named flag to bytes that no argument can hold.
func (f *flags) keyHexFlag(name string) {
	f.Func("key-hex", "the same as --key, in hexadecimal; the 64-bit key 42 is 000000000000002a", func(s string) error {
		key, err := parseHex(s)
		if err != nil {
			return err
		}
		return f.Set(name, key)
	})
}

// parseHex takes bytes as dumps, debuggers and UUIDs spell them. Each group of digits
// must be whole bytes, or "1 2" would be read as one byte.
func parseHex(s string) (string, error) {
	var b []byte
	separators := strings.NewReplacer(":", " ", "-", " ", ",", " ", `\x`, " ")
	s = strings.ToLower(textfile.Unquote(strings.TrimSpace(s)))
	for group := range strings.FieldsSeq(separators.Replace(s)) {
		part, err := hex.DecodeString(strings.TrimPrefix(group, "0x"))
		if err != nil || s[0] == '-' {
			return "", errors.New("expected two hexadecimal digits for each byte, such as 002a")
		}
		b = append(b, part...)
	}
	return string(b), nil
}

// hexOfBinary returns a key as --key-hex takes it, or "" if it is text.
func hexOfBinary(key string) string {
	if printable(key) == key {
		return ""
	}
	return hex.EncodeToString([]byte(key))
}
