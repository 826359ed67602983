package sim

import (
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
)

// brokerLinkers names the packages whose test binaries link the whole broker, and why their
// tests cannot be in the first.
var brokerLinkers = map[string]string{
	"broker/internal/integration": "the tests that start brokers",

	"broker":                  "it is the broker",
	"sim":                     "it imports the broker",
	"sim/internal/clustersim": "it imports the broker",
	"sim/internal/torture":    "it imports the broker",
	"sim/teralogtest":         "it imports the broker, and checks that a user's test binary gains no flags",

	"client":                 "its examples run, and its tests inspect the client's state",
	"client/cli":             "its tests use unexported parts of the commands",
	"bench":                  "its test binary acts as teralog for child processes",
	"bench/internal/suite":   "its test binary acts as teralog for child processes",
	"bench/internal/loadgen": "a test changes the state of a reader",
}

// linkingTests returns the packages whose test binaries contain package broker, in order.
func linkingTests(files []source) []string {
	links := map[string]bool{"broker": true}
	reaches := func(s source) bool {
		return links[s.pkg] || slices.ContainsFunc(s.Imports, func(spec *ast.ImportSpec) bool {
			return links[strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module+"/")]
		})
	}
	for known := 0; known < len(links); {
		known = len(links)
		for _, s := range files {
			if !s.test() && reaches(s) {
				links[s.pkg] = true
			}
		}
	}
	found := map[string]bool{}
	for _, s := range files {
		if s.test() && reaches(s) {
			found[s.pkg] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

func TestFewTestBinariesLinkTheBroker(t *testing.T) {
	found := linkingTests(sources(t))
	for _, pkg := range found {
		if brokerLinkers[pkg] == "" {
			t.Errorf("the tests of %s link the broker; move those that start one to broker/internal/integration", pkg)
		}
	}
	for pkg := range brokerLinkers {
		if !slices.Contains(found, pkg) {
			t.Errorf("the tests of %s do not link the broker; remove it from brokerLinkers", pkg)
		}
	}
	for _, s := range sources(t) {
		if s.Name.Name == "broker_test" && s.name != "harness_link_test.go" {
			t.Errorf("broker/%s belongs in broker/internal/integration", s.name)
		}
	}
}

func TestLinkingTestsFollowsImports(t *testing.T) {
	file := func(pkg, name, imported string) source {
		return parseSource(t, pkg, name, `package p; import "`+module+"/"+imported+`"`)
	}
	got := linkingTests([]source{
		file("a", "a_test.go", "b"), file("b", "b.go", "c"), file("c", "c.go", "broker"),
		file("d", "d_test.go", "a"), // the imports of a's tests do not count
	})
	if want := []string{"a"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
