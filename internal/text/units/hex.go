package units

import (
	"encoding/hex"
	"errors"
	"strings"

	"github.com/teralog/teralog/internal/text/textfile"
)

// ParseHex takes bytes as dumps, debuggers and UUIDs spell them. Each group of digits
// must be whole bytes, or "1 2" would be read as one byte.
func ParseHex(s string) (string, error) {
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
