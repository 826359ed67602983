package sim

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	markdownFence   = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	markdownSpan    = regexp.MustCompile("`[^`]*`")
	markdownLink    = regexp.MustCompile(`\]\(([^)#]*)#?([^)]*)\)`)
	markdownHeading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor     = regexp.MustCompile(`[^\w -]`)
)

func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestManualLinks checks every relative link and anchor, and that the index
// lists every page.
func TestManualLinks(t *testing.T) {
	pages, _ := filepath.Glob("../docs/*/*.md")
	index := readPage(t, "../docs/README.md")
	for _, page := range pages {
		if !strings.Contains(index, "("+filepath.ToSlash(page)[len("../docs/"):]+")") {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
	pages = append(pages, "../README.md", "../BENCHMARKS.md", "../CHANGELOG.md", "../docs/README.md",
		"../deploy/test/README.md", "../testdata/README.md")
	for _, page := range pages {
		prose := markdownSpan.ReplaceAllString(markdownFence.ReplaceAllString(readPage(t, page), ""), "")
		for _, m := range markdownLink.FindAllStringSubmatch(prose, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", page, err)
			} else if m[2] != "" && !hasAnchor(readPage(t, target), m[2]) {
				t.Errorf("%s: %s has no heading #%s", page, target, m[2])
			}
		}
	}
}

func hasAnchor(text, anchor string) bool {
	for _, m := range markdownHeading.FindAllStringSubmatch(markdownFence.ReplaceAllString(text, ""), -1) {
		if strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// TestManualExamples checks that each Go example is part of a test, apart from its error checks.
func TestManualExamples(t *testing.T) {
	words := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	const source = "teralogtest/manual_test.go"
	tested := words(strings.ReplaceAll(readPage(t, source), "check(t, err)", ""))
	tested += words(readPage(t, "kafkaclients/manual_test.go")) // those that need a Kafka client
	pages, _ := filepath.Glob("../docs/*/*.md")
	for _, page := range append(pages, "../README.md") {
		for _, block := range markdownFence.FindAllStringSubmatch(readPage(t, page), -1) {
			if block[1] == "go" && !strings.Contains(tested, words(block[2])) {
				t.Errorf("%s has an example that is not in %s:\n%s", page, source, block[2])
			}
		}
	}
}
