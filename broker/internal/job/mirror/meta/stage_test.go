package meta

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// successors returns r after each request that it accepts, and after each outcome of its work.
func successors(r Record) []Record {
	all := []Record{r.Next()}
	for _, action := range []wire.MirrorAction{
		wire.MirrorPause, wire.MirrorResume, wire.MirrorPromote, wire.MirrorForcePromote, wire.MirrorPromoteWithoutCut, wire.MirrorDelete,
	} {
		for _, hasCuts := range []bool{false, true} {
			if next, _, err := r.requested(action, hasCuts); err == nil {
				all = append(all, next)
			}
		}
	}
	switch r.Stage() {
	case Running:
		all = append(all, r.Halted())
	case Draining:
		all = append(all, r.Refused("no"), r.Drained(false, true), r.Drained(true, false), r.Drained(true, true))
	case Forking:
		all = append(all, r.PartlyPromoted())
	}
	return all
}

func TestDocumentedTransitions(t *testing.T) {
	got, seen := map[string]bool{}, map[string]bool{}
	for open := []Record{{}}; len(open) > 0; open = open[1:] {
		for _, next := range successors(open[0]) {
			if from, to := open[0].Stage(), next.Stage(); from != to {
				got[fmt.Sprint(from, ">", to)] = true
			}
			if stored := string(next.Op().Value); !seen[stored] {
				seen[stored], open = true, append(open, next)
			}
		}
	}

	doc, err := os.ReadFile("../doc.go")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^//\t([a-z]+)  +\S.*  ([a-z ]+)$`).FindAllStringSubmatch(string(doc), -1) {
		for to := range strings.FieldsSeq(row[2]) {
			want[row[1]+">"+to] = true
		}
	}
	for _, from := range []Stage{Running, Paused, Failed, Draining, Resuming} {
		want[fmt.Sprint(from, ">", Choosing)], want[fmt.Sprint(from, ">", Forking)] = true, true
	}
	if !maps.Equal(got, want) {
		t.Fatalf("the code has\n%v\nand doc.go\n%v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}
