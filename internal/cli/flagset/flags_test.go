package flagset

import (
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/cli/exitcode"
)

func TestHelp(t *testing.T) {
	var format string
	size := int64(1024)
	f := New("Usage: x\n")
	f.Output(&format, "table or json", "table", "json")
	f.Section("Connection flags", func() { f.String("servers", "", "brokers") })
	f.Var(Size(&size), "size", "of a record")
	f.Output(&format, "text or json", "text", "json")

	const want = `Usage: x

Flags:
  -o, --output          text or json (default text)
  --size                of a record (default 1KiB)

Connection flags:
  --servers             brokers
`
	var out strings.Builder
	if run, err := f.Parse([]string{"--output=JSON", "--size", "2k", "-h"}, &out); run || err != nil || out.String() != want {
		t.Errorf("run %t, %v, help:\n%s", run, err, &out)
	}
	if format != "json" || size != 2000 || !f.IsSet("o") || f.IsSet("servers") {
		t.Errorf("format %q, size %d, -o set %t, --servers set %t", format, size, f.IsSet("o"), f.IsSet("servers"))
	}
}

func TestMisuse(t *testing.T) {
	for line, want := range map[string]string{
		"now":          `unexpected argument "now"`,
		"--flsh sync":  "did you mean --flush?",
		"--flush":      "needs an argument",
		"--flush asnc": `expected one of sync, async; did you mean "async"?`,
	} {
		f := New("")
		f.Choice("flush", "", "sync", "async")
		run, err := f.Parse(strings.Fields(line), io.Discard)
		if run || exitcode.Of(err) != exitcode.Usage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: run %t, %v; want %q", line, run, err, want)
		}
	}
}
