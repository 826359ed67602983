package clusterhealth

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestSoleReplica(t *testing.T) {
	f := func(layout string, minRacks int, want string, replicas ...wire.NodeID) {
		t.Helper()
		racks := Racks{}
		for n, rack := range layout {
			racks[wire.NodeID(n+1)] = strings.Trim(string(rack), "-")
		}
		got, found := racks.SoleReplica("t", "t", 0, replicas, minRacks)
		if found != (want != "") || !strings.Contains(got.Cause+got.Command, want) {
			t.Errorf("%v of %s: got %+v, want %q", replicas, layout, got, want)
		}
	}
	f("aabb", 2, "node 3 is down", 1, 2, 3)
	f("aabb", 2, "-r 4", 1, 2, 3)
	f("aabb", 1, "", 1, 2, 3)
	f("aabb", 2, "", 1, 2, 3, 4)
	f("aab", 2, "add a broker", 1, 2, 3)
	f("aaabb", 2, "rebalance", 1, 2, 3, 4)
	f("abc", 2, "", 1, 2, 3)
	f("abc", 2, "-r 3", 1, 2)
	f("aabbcc", 3, "-r 6", 1, 3, 5)
	f("-ab", 2, "node 2 is down", 1, 2, 3) // a broker without a rack counts for none
}
