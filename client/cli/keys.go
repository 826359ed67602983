package cli

import (
	"encoding/hex"
	"fmt"

	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/text/units"
)

// keyHexFlag adds --key-hex, which sets the named flag to bytes that no argument can hold.
func (f *flags) keyHexFlag(name string) {
	f.Func("key-hex", "the same as --key, in hexadecimal; the 64-bit key 42 is 000000000000002a", func(s string) error {
		key, err := units.ParseHex(s)
		if err != nil {
			return err
		}
		return f.Set(name, key)
	})
}

// keyCondition returns the condition for a value of --key, or of --key-hex.
func (f *flags) keyCondition(key string) recordfilter.Condition {
	if f.IsSet("key-hex") {
		return recordfilter.KeyBytes(key)
	}
	return recordfilter.Key(key)
}

// keysUnknown turns an error of Filter.Delegated into that of a command.
func keysUnknown(err error) error {
	return &exitError{Code: exitUnreachable, Err: fmt.Errorf("%v; --key-hex, or --schema-registry '', searches for the exact bytes", err)}
}

// hexOfBinary returns a key as --key-hex takes it, or "" if it is text.
func hexOfBinary(key string) string {
	if printable(key) == key {
		return ""
	}
	return hex.EncodeToString([]byte(key))
}
