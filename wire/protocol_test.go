package wire

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestProtocolDocument checks that the manual describes every API and version.
// broker.TestReference checks the error codes.
func TestProtocolDocument(t *testing.T) {
	text, err := os.ReadFile("../docs/reference/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	want := func(line string) {
		if !strings.Contains(string(text), "\n"+line+"\n") {
			t.Errorf("docs/reference/protocol.md lacks the line %q", line)
		}
	}
	for _, r := range APIs() {
		want(fmt.Sprintf("### %d %s", r.API, r.API))
		_, section, _ := strings.Cut(string(text), fmt.Sprintf("\n### %d ", r.API))
		section, _, _ = strings.Cut(section, "\n#")
		if r.Max > 0 && !regexp.MustCompile(fmt.Sprintf(`(Version |\n +v)%d`, r.Max)).MatchString(section) {
			t.Errorf("docs/reference/protocol.md does not describe version %d of %s", r.Max, r.API)
		}
	}
}
