package activity

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// Two brokers each lead one partition of a, and follow the other. Node 1 has reopened b.
func measure(req manageapi.MeasureRequest) manageapi.Activity {
	var parts []manageapi.Activity
	a0, a1, b := wire.PartitionID{Topic: 1}, wire.PartitionID{Topic: 1, Partition: 1}, wire.PartitionID{Topic: 2}
	for _, node := range []wire.NodeID{1, 2} {
		who := &admission.Caller{Principal: "u", Addr: fmt.Sprint("10.0.0.1:", node), Host: netip.MustParseAddr("10.0.0.1")}
		old := sample{logs: map[wire.PartitionID]logCounts{a0: {leading: node == 1}, a1: {leading: node == 2}, b: {"b", node == 1, 9, 900, 0}}}
		now := sample{node, 2 * time.Second,
			map[wire.PartitionID]logCounts{a0: {"a", node == 1, 1, 100, 0}, a1: {"a", node == 2, 4, 400, 0}, b: {"b", node == 1, 9, 0, 220}},
			map[*admission.Caller]clientCounts{who: {admission.Usage{Requests: 2, Produced: 20}, node == 1}},
		}
		parts = append(parts, merge(req, now.since(old, req)))
	}
	return merge(req, parts...)
}

func TestRatesOfACluster(t *testing.T) {
	f := func(got any, want string) {
		t.Helper()
		if fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
	a := measure(manageapi.MeasureRequest{})
	f(a.Total, "{250 220 2.5 2}")
	f(a.Topics, "[{a -1 -1 {250 0 2.5 0}} {b -1 -1 {0 220 0 0}}]")
	f(a.Partitions, "[{b 0 1 {0 220 0 0}} {a 1 2 {200 0 2 0}} {a 0 1 {50 0 0.5 0}}]")
	f(a.Clients, "[{{u  10.0.0.1   false} 1 [1 2] {20 0 0 2}}]")
	f(measure(manageapi.MeasureRequest{SortBy: "in", Limit: 1}).Partitions, "[{a 1 2 {200 0 2 0}}]")
	f(measure(manageapi.MeasureRequest{Match: "B"}).Topics, "[{b -1 -1 {0 220 0 0}}]")
	f(measure(manageapi.MeasureRequest{PerConnection: true, Match: ":2"}).Clients, "[{{u  10.0.0.1:2   false} 0 [2] {10 0 0 1}}]")
}

func TestBadRequests(t *testing.T) {
	for _, req := range []manageapi.MeasureRequest{{WindowMillis: -1}, {WindowMillis: 1 << 62}, {Limit: -1}, {Limit: maxRows + 1}, {SortBy: "name"}} {
		if _, err := check(req); wire.CodeOf(err) != wire.CodeInvalidRequest {
			t.Errorf("%+v: %v", req, err)
		}
	}
}
