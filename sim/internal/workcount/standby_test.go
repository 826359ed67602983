package workcount

import (
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// cutCode matches the files that take and keep cuts. A source that changes is also listed from time to time, and
// its resting fetches are divided among connections again. So only these files count in the phases of cuts.
var cutCode = regexp.MustCompile(`/job/(cut|standby|mirror/checkpoint)/|/(snapshot|hold|bounds|feed)\.go:`)

// listingCode matches those of them that also serve a listing, or a fetch.
var listingCode = regexp.MustCompile(`/(checkpoint/status|cut/patterns|cut/rights|standby/lookup)\.go:`)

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
		if strings.HasPrefix(phase, "cuts after") {
			maps.DeleteFunc(after[phase], func(block string, _ int) bool { return !cutCode.MatchString(block) || listingCode.MatchString(block) })
		}
		if found := grown(before[phase], after[phase]); len(found) > 0 {
			t.Errorf("%s: these blocks run more often among %d mirrored topics than among %d:\n%s", phase, large, small, strings.Join(found, "\n"))
		}
	}
}
