package workcount

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestUnreadRecordsCostNothing compares 1,000 partitions and 100 groups with 100,000 partitions and 10,000 groups.
func TestUnreadRecordsCostNothing(t *testing.T) {
	if !*countWork {
		t.Skip("needs -count-work")
	}
	const few, many = 10, 1000
	t.Setenv("WORKLOAD", "unread")
	driver := filepath.Join(t.TempDir(), "driver")
	run(t, ".", "go", "build", "-cover", "-covermode=atomic", "-o", driver, "./testdata/driver")
	before, after := measure(t, driver, few), measure(t, driver, many)
	if len(after["an idle minute"]) == 0 {
		t.Fatal("nothing was counted")
	}
	for _, phase := range slices.Sorted(maps.Keys(after)) {
		if found := grown(before[phase], after[phase]); len(found) > 0 {
			t.Errorf("%s: these blocks run more often among %d topics than among %d:\n%s", phase, many, few, strings.Join(found, "\n"))
		}
	}
}
