package cmdline

import (
	"testing"
)

func TestParseCount(t *testing.T) {
	f := func(s string, want int64) {
		t.Helper()
		got, err := ParseCount(s)
		if err == nil != (want >= 0) || err == nil && got != want {
			t.Fatalf("%q is %d, %v; want %d", s, got, err, want)
		}
		if err != nil {
			return
		}
		if back, err := ParseCount(FormatCount(got)); err != nil || back != got {
			t.Fatalf("%q is written %q, which is %d, %v", s, FormatCount(got), back, err)
		}
	}
	f("0", 0)
	f("5000", 5000)
	f("1_000_000", 1e6)
	f("250k", 250_000)
	f("1.5M", 1_500_000)
	f("0.5k", 500)
	f("1G", 1e9)
	f("1000G", 1e12)
	f("1001G", -1)
	f("1.5", -1)
	f("", -1)
	f("k", -1)
	f("-1", -1)
	f("1e3", -1)
	f("0x10", -1)
	f("NaN", -1)
}
