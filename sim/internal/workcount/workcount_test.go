package workcount

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var countWork = flag.Bool("count-work", false, "run TestWorkDoesNotGrow, which compiles the broker again")

const (
	module       = "github.com/teralog/teralog/"
	small, large = 40, 400
)

// simulated matches the code that only a simulation runs.
var simulated = regexp.MustCompile(`^sim/|/steps\.go:|^storage/vfs/memfs`)

// exempt gives the reason for each file or folder whose work may grow.
var exempt = map[string]string{
	"broker/internal/cluster/liveness/series.go": "it works on 24 samples, whose ages depend on timing; its callers are counted",
	"broker/internal/cluster/liveness/trial.go":  "it runs once for each heartbeat after a trial, which depends on timing",
	"internal/base/cow/":                         "it works on chunks of up to 256 entries",
	"storage/internal/index/":                    "it works on a page of entries, which is fuller in the longer internal logs",
	"wire/append.go":                             "its callers are counted",
}

func isExempt(file string) bool { return exempt[file] != "" || exempt[path.Dir(file)+"/"] != "" }

// counts holds how often each block has run, by its file and first line.
type counts map[string]int

func parse(profile string) counts {
	all := counts{}
	for line := range strings.Lines(profile) {
		if fields := strings.Fields(strings.TrimPrefix(line, module)); len(fields) == 3 && !simulated.MatchString(fields[0]) {
			start, _, _ := strings.Cut(fields[0], ",")
			block := start[:strings.LastIndexByte(start, '.')]
			n, _ := strconv.Atoi(fields[2])
			all[block] = max(all[block], n)
		}
	}
	return all
}

// grown describes the block of each file that has grown most. A block may run twice as often, since searches
// take longer and timing differs, and once more for every second topic that was added.
func grown(before, after counts) (found []string) {
	blocks := slices.SortedFunc(maps.Keys(after), func(a, b string) int {
		return cmp.Or(cmp.Compare(after[b]-before[b], after[a]-before[a]), cmp.Compare(a, b))
	})
	reported := map[string]bool{}
	for _, block := range blocks {
		if file, _, _ := strings.Cut(block, ":"); !reported[file] && !isExempt(file) && after[block] > 2*before[block]+(large-small)/2 {
			reported[file], found = true, append(found, fmt.Sprintf("%s %d>%d", block, before[block], after[block]))
		}
	}
	return found
}

func TestGrown(t *testing.T) {
	profile := func(scan, tick int) counts {
		return parse(fmt.Sprintf("mode: atomic\n%[1]sa/scan.go:7.2,9.3 1 %[2]d\n%[1]sa/tick.go:3.2,4.3 2 %[3]d\n%[1]ssim/x.go:1.1,2.2 1 %[2]d\n", module, scan, tick))
	}
	got := grown(profile(small, 1000), profile(large, 1500))
	if want := []string{"a/scan.go:7 40>400"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func run(t *testing.T, dir string, args ...string) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOCOVERDIR="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// measure returns the counts by phase.
func measure(t *testing.T, driver string, size int) map[string]counts {
	dir, all := t.TempDir(), map[string]counts{}
	run(t, dir, driver, strconv.Itoa(size), dir)
	phases, _ := filepath.Glob(dir + "/*")
	for _, phase := range phases {
		run(t, phase, "go", "tool", "covdata", "textfmt", "-i", ".", "-o", "profile")
		profile, err := os.ReadFile(phase + "/profile")
		if err != nil {
			t.Fatal(err)
		}
		all[filepath.Base(phase)] = parse(string(profile))
	}
	return all
}

func TestWorkDoesNotGrow(t *testing.T) {
	if !*countWork {
		t.Skip("needs -count-work")
	}
	driver := filepath.Join(t.TempDir(), "driver")
	run(t, ".", "go", "build", "-cover", "-covermode=atomic", "-o", driver, "./testdata/driver")
	before, after := measure(t, driver, small), measure(t, driver, large)
	if len(after["an idle minute"]) == 0 {
		t.Fatal("nothing was counted")
	}
	for _, phase := range slices.Sorted(maps.Keys(after)) {
		if found := grown(before[phase], after[phase]); len(found) > 0 {
			t.Errorf("%s: these blocks run more often among %d idle topics than among %d:\n%s", phase, large, small, strings.Join(found, "\n"))
		}
	}
}
