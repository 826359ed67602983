package workcount

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestWorkDoesNotGrowWithAStandby(t *testing.T) {
	if !*countWork {
		t.Skip("needs -count-work")
	}
	t.Setenv("WORKLOAD", "mirrored")
	driver := filepath.Join(t.TempDir(), "driver")
	run(t, ".", "go", "build", "-cover", "-covermode=atomic", "-o", driver, "./testdata/driver")
	before, after := measure(t, driver, small), measure(t, driver, large)
	if len(after["no change"]) == 0 {
		t.Fatal("nothing was counted")
	}
	for _, phase := range slices.Sorted(maps.Keys(after)) {
		if found := grown(before[phase], after[phase]); len(found) > 0 {
			t.Errorf("%s: these blocks run more often among %d mirrored topics than among %d:\n%s", phase, large, small, strings.Join(found, "\n"))
		}
	}
}
