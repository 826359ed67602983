package sim

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// floors lists the folders of broker/internal from the top. A package may import its own
// floor and those below. To call up, it declares an interface, and package broker wires it.
var floors = []string{"integration", "listener", "ops", "job", "coordinator", "security", "dataplane", "cluster", "base"}

// floorOf returns the folder of broker/internal that holds pkg, or "".
func floorOf(pkg string) string {
	rest, ok := strings.CutPrefix(pkg, "broker/internal/")
	if !ok {
		return ""
	}
	floor, _, _ := strings.Cut(rest, "/")
	return floor
}

// upwardImports returns the packages of higher floors that a file imports.
func upwardImports(s source) (found []string) {
	above := floors[:max(0, slices.Index(floors, floorOf(s.pkg)))]
	for _, spec := range s.Imports {
		pkg := strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module+"/")
		if slices.Contains(above, floorOf(pkg)) {
			found = append(found, pkg)
		}
	}
	return found
}

// Tests are exempt, since they may use the rigs of higher floors.
func TestFloors(t *testing.T) {
	for _, s := range sources(t) {
		if floorOf(s.pkg) == "" || s.test() {
			continue
		}
		if !slices.Contains(floors, floorOf(s.pkg)) {
			t.Errorf("%s is in none of the floors %v", s.pkg, floors)
		}
		for _, pkg := range upwardImports(s) {
			t.Errorf("%s/%s imports %s from a higher floor", s.pkg, s.name, pkg)
		}
	}
}

// Appends and redrives over HTTP use the client, so that they need no second implementation.
func TestOnlyActionsUseTheClient(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() || !within(s.pkg, "broker") || s.pkg == "broker/internal/listener/actions" {
			continue
		}
		for _, spec := range s.Imports {
			if within(strings.Trim(spec.Path.Value, `"`), module+"/client") {
				t.Errorf("%s/%s imports %s", s.pkg, s.name, spec.Path.Value)
			}
		}
	}
}

func TestUpwardImports(t *testing.T) {
	f := func(from, to string, want int) {
		t.Helper()
		s := parseSource(t, path.Join("broker/internal", from), "a.go",
			`package p; import "`+path.Join(module, "broker/internal", to)+`"`)
		if got := upwardImports(s); len(got) != want {
			t.Errorf("%s imports %s: got %v, want %d findings", from, to, got, want)
		}
	}

	f("job/mirror", "listener/console", 1)
	f("base/work", "dataplane", 1)
	f("job/mirror", "job/tier", 0)
	f("listener/kafka", "base/kafka/protocol", 0)
}

func TestArchitectureNamesEveryPackage(t *testing.T) {
	page := readPage(t, "../docs/contribute/architecture.md")
	missing := map[string]bool{}
	for _, s := range sources(t) {
		name := path.Base(s.pkg)
		if s.pkg != "." && !strings.Contains(page, "`"+name+"`") && !strings.Contains(page, "/"+name+"`") {
			missing[s.pkg] = true
		}
	}
	for pkg := range missing {
		t.Errorf("architecture.md does not name %s", pkg)
	}
}
