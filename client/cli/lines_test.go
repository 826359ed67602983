package cli

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/teralog/teralog/wire"
)

func TestLineReaderContinuesAfterALongLine(t *testing.T) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		for n := 5; n < 20; n++ {
			for text, want := range map[string]string{"L;b;": "!b", "aaaa;L;L;b": "aaaa!!b", "a;L": "a!"} {
				text = strings.NewReplacer("L", strings.Repeat("x", n), ";", end).Replace(text)
				lines, got := newLineReader(iotest.OneByteReader(strings.NewReader(text)), 4), ""
				for line, err := lines.Next(); err != io.EOF; line, err = lines.Next() {
					if got += string(line); wire.CodeOf(err) == wire.CodeTooLarge {
						got += "!"
					} else if err != nil {
						t.Fatalf("%q: %v", text, err)
					}
				}
				if got != want {
					t.Errorf("%q reads as %q, want %q", text, got, want)
				}
			}
		}
	}
}
