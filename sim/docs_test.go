package sim

import (
	"cmp"
	"io/fs"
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
	text, err := os.ReadFile("../docs/reference/promises.md")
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
			t.Errorf("docs/reference/promises.md names %s.%s, which does not exist", room, test)
		}
		found++
	}
	if found < 40 {
		t.Errorf("docs/reference/promises.md names %d tests", found)
	}
	promises, _, _ := strings.Cut(string(text), "\n## Exceptions\n")
	for n, line := range strings.Split(promises, "\n") {
		row := strings.HasPrefix(line, "| ") && !strings.Contains(line, "| Tests |")
		if row && !named.MatchString(line) {
			t.Errorf("docs/reference/promises.md:%d: a promise without a test: %s", n+1, line)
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

// findingKind matches the ways in which the source names the kind of a health finding.
var findingKind = regexp.MustCompile(`(?:` + strings.Join([]string{
	`\.(?:Problem|Warning)\(`, `\.Blocked\([^"\n]+,`, `Finding\{\s*Kind:`,
	`\b(?:problem|partitions)\(`,   // package clusterhealth
	`Severity(?:Problem|Warning),`, // the checks of racks
	`\bfinding\{+|\bf\.kind =`,     // package heal
}, "|") + `)\s*"([a-z_]+)"`)

// reportedKinds returns the kinds of health findings, each with a file that reports it.
func reportedKinds(t *testing.T) map[string]string {
	t.Helper()
	kinds := map[string]string{}
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source := readPage(t, path)
		if !strings.Contains(source, "Report") && !strings.Contains(strings.ToLower(source), "finding") {
			return nil // the expression is too slow for every file
		}
		for _, m := range findingKind.FindAllStringSubmatch(source, -1) {
			kinds[m[1]] = path
		}
		return nil
	}
	for _, root := range []string{"../broker", "../client", "../internal"} {
		if err := filepath.WalkDir(root, visit); err != nil {
			t.Fatal(err)
		}
	}
	return kinds
}

func TestEveryFindingHasItsHeading(t *testing.T) {
	kinds := reportedKinds(t)
	for _, section := range strings.Split(readPage(t, "../docs/monitor/findings.md"), "\n### `")[1:] {
		kind, text, _ := strings.Cut(section, "`")
		if kinds[kind] == "" {
			t.Errorf("docs/monitor/findings.md has %s twice, or findingKind does not find it in the source", kind)
		}
		delete(kinds, kind)
		for _, part := range []string{"**Severity:**", "**Clients:**", "**What to do:**"} {
			if !strings.Contains(text, part) {
				t.Errorf("docs/monitor/findings.md: %s lacks %s", kind, part)
			}
		}
	}
	for kind, path := range kinds {
		t.Errorf("docs/monitor/findings.md lacks %s, which %s reports", kind, path)
	}
}

func TestEveryAlertLeadsToTheManual(t *testing.T) {
	runbook := regexp.MustCompile(`runbook: "(.+)#(.+)"`)
	for _, rule := range strings.Split(readPage(t, "../deploy/prometheus/alerts.yml"), "- alert: ")[1:] {
		name, _, _ := strings.Cut(rule, "\n")
		m := runbook.FindStringSubmatch(strings.ReplaceAll(rule, "{{ $labels.kind }}", "disk_full"))
		if m == nil || !hasAnchor(readPage(t, "../"+m[1]), m[2]) {
			t.Errorf("the runbook of %s names no heading of the manual", name)
		}
	}
}

// The reference is generated from what a broker serves.
func TestMonitoringNamesRealMetrics(t *testing.T) {
	reference := readPage(t, "../docs/reference/metrics.md")
	metric := regexp.MustCompile(`\b(?:teralog|process|go)_[a-z_]*[a-z]\b`)
	pages, _ := filepath.Glob("../docs/monitor/*.md")
	for _, page := range append(pages, "../deploy/grafana/teralog.json") {
		for _, name := range metric.FindAllString(readPage(t, page), -1) {
			if !strings.Contains(reference, "| `"+strings.TrimSuffix(name, "_bucket")+"` |") {
				t.Errorf("%s names %s, which no broker serves", page, name)
			}
		}
	}
}
