package client

import (
	"context"
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// TrafficOptions adjust Operator.Traffic.
type TrafficOptions struct {
	Window        time.Duration // 100 ms to 10 s; 0: 1 s
	Limit         int           // rows of each list, at most 5,000; 0: that many
	SortBy        string        // "bytes" (the default), "in", "out", or "count" for records and requests
	Match         string        // only rows whose tenant, topic, user, client, address, protocol or software contains this
	PerConnection bool          // instead of one row for a client's connections from one host
}

// Traffic is a cluster's traffic, the busiest rows first. Rates are per second, and bytes
// count as compressed. Replication is left out.
type Traffic struct {
	Total struct {
		BytesIn  float64 `json:"bytes_in"`
		BytesOut float64 `json:"bytes_out"`
		Records  float64 `json:"records"`
		Requests float64 `json:"requests"`
	} `json:"total"` // whatever the Limit and Match
	Connections int             `json:"connections"`
	Topics      []LogTraffic    `json:"topics"`     // without idle ones
	Partitions  []LogTraffic    `json:"partitions"` // likewise
	Clients     []ClientTraffic `json:"clients"`
	Missing     []wire.NodeID   `json:"missing_nodes"` // brokers that did not respond
	Tenants     []TenantUsage   `json:"tenants"`       // the largest first
}

// TenantUsage is what the topics of a tenant's users take on all disks.
type TenantUsage struct {
	Tenant      string `json:"tenant"` // "(none)" for the topics without an owner
	StoredBytes int64  `json:"stored_bytes"`
	LimitBytes  int64  `json:"limit_bytes"` // 0: it has no quota
}

// LogTraffic is the traffic of a topic or a partition.
type LogTraffic struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"` // -1 for a topic
	Node      wire.NodeID `json:"node"`      // the leader; wire.NoNode for a topic, or if only followers were busy
	BytesIn   float64     `json:"bytes_in"`
	BytesOut  float64     `json:"bytes_out"`
	Records   float64     `json:"records"` // appended, including transaction markers
}

// ClientTraffic is the traffic of a client. Client and Software are the names that it
// reports.
type ClientTraffic struct {
	User        string        `json:"user"` // empty without logins
	Client      string        `json:"client"`
	Address     string        `json:"address"`
	Protocol    string        `json:"protocol"` // native or kafka
	Software    string        `json:"software"`
	TLS         bool          `json:"tls"`
	Connections int           `json:"connections"` // at the end of the window
	Nodes       []wire.NodeID `json:"nodes"`
	BytesIn     float64       `json:"bytes_in"`
	BytesOut    float64       `json:"bytes_out"`
	Requests    float64       `json:"requests"`
}

// Traffic measures the whole cluster, and returns when the window has passed.
func (o Operator) Traffic(ctx context.Context, options TrafficOptions) (a Traffic, err error) {
	err = o.manage(ctx, min(max(options.Window, time.Second), time.Minute), manageapi.Measure, manageapi.MeasureRequest{
		WindowMillis: options.Window.Milliseconds(), Limit: options.Limit, SortBy: options.SortBy, Match: options.Match, PerConnection: options.PerConnection,
	}, &a)
	return a, err
}
