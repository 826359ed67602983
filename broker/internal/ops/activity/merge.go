package activity

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// orders gives the figure behind each value of MeasureRequest.SortBy.
var orders = map[string]func(manageapi.Rates) float64{
	"":      bothWays,
	"bytes": bothWays,
	"in":    func(r manageapi.Rates) float64 { return r.BytesIn },
	"out":   func(r manageapi.Rates) float64 { return r.BytesOut },
	"count": func(r manageapi.Rates) float64 { return r.Records + r.Requests },
}

func bothWays(r manageapi.Rates) float64 { return r.BytesIn + r.BytesOut }

// add rounds to 1/1024, which makes sums exact and so independent of their order.
func add(sum *manageapi.Rates, r manageapi.Rates) {
	round := func(x float64) float64 { return math.Round(x*1024) / 1024 }
	sum.BytesIn += round(r.BytesIn)
	sum.BytesOut += round(r.BytesOut)
	sum.Records += round(r.Records)
	sum.Requests += round(r.Requests)
}

// merge adds up the rows of the same subject, and keeps the busiest.
func merge(req manageapi.MeasureRequest, parts ...manageapi.Activity) (sum manageapi.Activity) {
	for _, p := range parts {
		add(&sum.Total, p.Total)
		sum.Connections += p.Connections
		sum.Topics = append(sum.Topics, p.Topics...)
		sum.Partitions = append(sum.Partitions, p.Partitions...)
		sum.Clients = append(sum.Clients, p.Clients...)
	}
	by, limit := orders[req.SortBy], cmp.Or(req.Limit, maxRows)
	sum.Topics, sum.Partitions = mergeLogs(sum.Topics, by, limit), mergeLogs(sum.Partitions, by, limit)
	sum.Clients = mergeClients(sum.Clients, by, limit)
	return sum
}

func mergeLogs(rows []manageapi.LogRow, by func(manageapi.Rates) float64, limit int) []manageapi.LogRow {
	sums := map[manageapi.LogRow]manageapi.LogRow{}
	for _, r := range rows {
		key := manageapi.LogRow{Topic: r.Topic, Partition: r.Partition, Node: wire.NoNode}
		sum := cmp.Or(sums[key], key)
		add(&sum.Rates, r.Rates)
		sum.Node = max(sum.Node, r.Node)
		sums[key] = sum
	}
	return first(sums, limit, func(a, b manageapi.LogRow) int {
		return cmp.Or(cmp.Compare(by(b.Rates), by(a.Rates)), strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

func mergeClients(rows []manageapi.ClientRow, by func(manageapi.Rates) float64, limit int) []manageapi.ClientRow {
	sums := map[manageapi.Identity]manageapi.ClientRow{}
	for _, r := range rows {
		sum := sums[r.Identity]
		add(&sum.Rates, r.Rates)
		sum.Identity, sum.Connections = r.Identity, sum.Connections+r.Connections
		sum.Nodes = slices.Compact(append(sum.Nodes, r.Nodes...)) // rows come in node order
		sums[r.Identity] = sum
	}
	return first(sums, limit, func(a, b manageapi.ClientRow) int {
		if order := cmp.Compare(by(b.Rates), by(a.Rates)); order != 0 {
			return order
		}
		return strings.Compare(describe(a.Identity), describe(b.Identity))
	})
}

// first returns up to limit rows in the given order, and never nil.
func first[K comparable, T any](rows map[K]T, limit int, order func(a, b T) int) []T {
	return append([]T{}, slices.SortedFunc(maps.Values(rows), order)[:min(limit, len(rows))]...)
}

// selectTenants keeps the first rows that match.
func selectTenants(req manageapi.MeasureRequest, rows []manageapi.TenantRow) []manageapi.TenantRow {
	rows = slices.DeleteFunc(rows, func(r manageapi.TenantRow) bool { return !matches(r.Tenant, req) })
	return rows[:min(len(rows), cmp.Or(req.Limit, maxRows))]
}
