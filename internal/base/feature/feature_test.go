package feature

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

// A broker of a released level would not know a change that was added to that level later.
func TestReleasedLevelsAreClosed(t *testing.T) {
	source, err := os.ReadFile("feature.go")
	if err != nil {
		t.Fatal(err)
	}
	for level, want := range map[int]int{6: 1} { // MinLevel
		constants := regexp.MustCompile(fmt.Sprintf(`(?m)^\t\w+ += %d$`, level))
		if got := len(constants.FindAll(source, -1)); got != want {
			t.Errorf("level %d has %d changes, and was released with %d", level, got, want)
		}
	}
}
