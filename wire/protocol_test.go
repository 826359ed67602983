package wire

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestProtocolDocument holds the manual to the tables: every API and every
// code with its number and what it promises.
func TestProtocolDocument(t *testing.T) {
	text, err := os.ReadFile("../docs/PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	want := func(line string) {
		if !strings.Contains(string(text), "\n"+line+"\n") {
			t.Errorf("docs/PROTOCOL.md lacks the line %q", line)
		}
	}
	for _, r := range APIs() {
		want(fmt.Sprintf("### %d %s", r.API, r.API))
		_, section, _ := strings.Cut(string(text), fmt.Sprintf("\n### %d ", r.API))
		section, _, _ = strings.Cut(section, "\n#")
		if r.Max > 0 && !strings.Contains(section, fmt.Sprintf("Version %d", r.Max)) {
			t.Errorf("docs/PROTOCOL.md does not describe version %d of %s", r.Max, r.API)
		}
	}
	yes := func(b bool) string {
		if b {
			return " yes "
		}
		return " "
	}
	for c := range Code(len(codes)) {
		want(fmt.Sprintf("| %d | %s |%s|%s|", c, c.Error(), yes(c.Definite()), yes(c.Retriable())))
	}
}
