package share

import (
	"fmt"
	"testing"
)

func TestCountedGroupsAreBounded(t *testing.T) {
	g := countedGroups{byName: map[string]*groupCounts{}}
	first := g.acquire("first")
	for n := range maxCountedGroups {
		if shared := g.acquire(fmt.Sprint(n)) == &g.others; shared != (n == maxCountedGroups-1) {
			t.Fatalf("group %d shares its counters: %v", n, shared)
		}
	}
	g.release(first, 0)
	if g.current(keepCounts)["first"] != first {
		t.Fatal("the counters must outlast their machine")
	}
	if all := g.current(keepCounts + 1); all["first"] != nil || all["0"] == nil || g.acquire("new") == &g.others {
		t.Fatal("only the idle group must give up its place")
	}
}
