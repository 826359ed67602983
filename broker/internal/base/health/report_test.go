package health

import (
	"fmt"
	"testing"
)

func TestReportIsBounded(t *testing.T) {
	var r Report
	for n := 999; n >= 100; n-- {
		r.Problem("many", fmt.Sprint(n), "")
	}
	r.Warning("rare", "", "")
	if all := r.Findings(); len(all) != 7 || all[0].Cause != "100" || all[5].Cause != "895 more of this kind" || all[6].Kind != "rare" {
		t.Fatalf("%+v", all)
	}
}

func TestQuote(t *testing.T) {
	f := func(name, want string) {
		t.Helper()
		if got := Quote(name); got != want {
			t.Errorf("Quote(%q) = %s, want %s", name, got, want)
		}
	}
	f("@groups/3", "@groups/3")
	f("a b$c", "'a b$c'")
	f("it's", `'it'\''s'`)
	f("--yes", "-- --yes")
}
