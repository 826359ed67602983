package scored

import (
	"strings"
	"testing"
)

func TestScoresSayWhetherTheTargetIsMet(t *testing.T) {
	f := func(s Score, want string) {
		t.Helper()
		var out strings.Builder
		if err := writeScores(&out, "text", t.TempDir(), []Score{s}); err != nil {
			t.Fatal(err)
		}
		row := strings.Fields(strings.Split(out.String(), "\n")[1])
		if got := row[len(row)-1]; got != want {
			t.Errorf("%+v: got %s, want %s", s, got, want)
		}
	}

	f(AtMost("stall", 1, 1, "s", ""), "met")
	f(AtMost("stall", 2, 1, "s", ""), "missed")
	f(AtLeast("rate", 2, 1, "MB/s", ""), "met")
	f(AtLeast("rate", 1, 2, "MB/s", ""), "missed")
}
