package nodetest

import (
	"strings"
	"testing"
)

// Play runs a transcript. Each line has a verb and its argument, then optionally "=>" and what do must
// return, then optionally a comment after "#". A line that begins with "=>" continues the expectation.
func Play(t *testing.T, transcript string, do func(verb, arg string) string) {
	t.Helper()
	var steps [][]string
	for line := range strings.Lines(transcript) {
		step, _, _ := strings.Cut(line, "#")
		command, want, checked := strings.Cut(step, "=>")
		if command = strings.TrimSpace(command); command != "" {
			steps = append(steps, []string{command})
		}
		if checked {
			steps[len(steps)-1] = append(steps[len(steps)-1], strings.TrimSpace(want))
		}
	}
	for n, step := range steps {
		verb, arg, _ := strings.Cut(step[0], " ")
		if got, want := do(verb, arg), strings.Join(step[1:], "\n"); len(step) > 1 && got != want {
			t.Fatalf("step %d, %s: got\n%s\nwant\n%s", n+1, step[0], got, want)
		}
	}
}
