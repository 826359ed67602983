package sim

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestGuaranteesNameTheirTests looks for every test that the document of
// promises names, and for a test in each of its rows.
func TestGuaranteesNameTheirTests(t *testing.T) {
	text, err := os.ReadFile("../docs/start/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}
	sources := map[string]string{} // room → all its tests
	named := regexp.MustCompile(`\b([a-z]+(?:/[a-z]+)?)\.(Test[A-Za-z0-9]+)\b`)
	found := 0
	for _, m := range named.FindAllStringSubmatch(string(text), -1) {
		room, test := m[1], m[2]
		if _, read := sources[room]; !read {
			files, _ := filepath.Glob("../" + room + "/*_test.go")
			internal, _ := filepath.Glob("../" + room + "/internal/*/*_test.go")
			floors, _ := filepath.Glob("../" + room + "/internal/*/*/*_test.go")
			for _, f := range slices.Concat(files, internal, floors) {
				b, err := os.ReadFile(f)
				if err != nil {
					t.Fatal(err)
				}
				sources[room] += string(b)
			}
		}
		if !strings.Contains(sources[room], "\nfunc "+test+"(t *testing.T)") {
			t.Errorf("docs/start/guarantees.md names %s.%s, which does not exist", room, test)
		}
		found++
	}
	if found < 40 {
		t.Errorf("docs/start/guarantees.md names %d tests", found)
	}
	promises, _, _ := strings.Cut(string(text), "\n## Exceptions\n")
	for n, line := range strings.Split(promises, "\n") {
		row := strings.HasPrefix(line, "| ") && !strings.Contains(line, "| Tests |")
		if row && !named.MatchString(line) {
			t.Errorf("docs/start/guarantees.md:%d: a promise without a test: %s", n+1, line)
		}
	}
}

func TestEveryAlertHasAdvice(t *testing.T) {
	page := readPage(t, "../docs/monitor/alerts.md")
	alerts := regexp.MustCompile(`- alert: Teralog(\w+)`).FindAllStringSubmatch(readPage(t, "../deploy/prometheus/alerts.yml"), -1)
	for _, m := range alerts {
		if !strings.Contains(page, "`"+m[1]+"`") {
			t.Errorf("docs/monitor/alerts.md lacks %s", m[1])
		}
	}
	if len(alerts) == 0 {
		t.Error("found no alerts")
	}
}

// A file name without a folder is in the folder of the one before it.
func TestMaintainersPageNamesRealFiles(t *testing.T) {
	dir := ""
	for _, m := range regexp.MustCompile("`([\\w/]+/)?(\\w+\\.go)`").FindAllStringSubmatch(readPage(t, "../docs/contribute/maintaining.md"), -1) {
		dir = cmp.Or(m[1], dir)
		if _, err := os.Stat("../" + dir + m[2]); err != nil {
			t.Error(err)
		}
	}
	if dir == "" {
		t.Error("the page names no files")
	}
}
