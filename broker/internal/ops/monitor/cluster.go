package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// Cluster is what /api/cluster shows a page of.
type Cluster struct {
	Now        int64          `json:"now"` // monotonic milliseconds, for rates
	Node       wire.NodeID    `json:"node"`
	Controller wire.NodeID    `json:"controller"` // -1: unknown
	Level      coord.Level    `json:"feature_level"`
	Index      wire.Offset    `json:"metadata_index"`
	Health     metrics.Health `json:"health"`
	Received   int64          `json:"replication_received_bytes"` // by this broker
	Sent       int64          `json:"replication_sent_bytes"`

	Brokers   []*ClusterBroker    `json:"brokers"`
	Degraded  []DegradedPartition `json:"degraded"`  // fewest in-sync replicas first
	Followers []Follower          `json:"followers"` // of this broker, greatest lag first
}

// A ClusterBroker is one registered broker.
type ClusterBroker struct {
	Node     wire.NodeID `json:"node"`
	State    string      `json:"state"`
	Reason   string      `json:"reason"` // why it was fenced
	Voter    bool        `json:"voter"`
	Address  string      `json:"address"`
	Rack     string      `json:"rack"`
	Leaders  int         `json:"leaders"`
	Replicas int         `json:"replicas"`
	InSync   int         `json:"in_sync"`
}

// A DegradedPartition has a replica that is out of sync.
type DegradedPartition struct {
	Topic     string        `json:"topic"`
	Partition int           `json:"partition"`
	Leader    wire.NodeID   `json:"leader"`
	Replicas  []wire.NodeID `json:"replicas"`
	ISR       []wire.NodeID `json:"isr"`
}

// A Follower is a replica as its leader sees it. Unknown figures are -1.
type Follower struct {
	Topic         string      `json:"topic"`
	Partition     int32       `json:"partition"`
	Node          wire.NodeID `json:"node"`
	InSync        bool        `json:"in_sync"`
	End           wire.Offset `json:"end"`
	HighWatermark wire.Offset `json:"high_watermark"`
	LagRecords    int64       `json:"lag_records"`
	LagSeconds    float64     `json:"lag_seconds"`
}

// Cluster uses only what this broker knows, so that it works while the others are unreachable.
func (rp *Reporter) Cluster() Cluster {
	metadata, set := rp.Node.Coord(), rp.Node.Set()
	image, stats := metadata.Image(), set.ReplicationStats()
	return Cluster{
		Now: rp.Node.Now().Mono.Milliseconds(), Node: rp.Node.ID(), Controller: metadata.Controller(),
		Level: image.Level(), Index: image.Version(),
		Health: metrics.ClusterHealth(image), Received: stats.BytesIn, Sent: stats.BytesOut,
		Brokers: brokerRows(image, metadata.Voters()), Degraded: degradedRows(image), Followers: followerRows(set),
	}
}

func brokerRows(image *coord.Image, voters []wire.NodeID) []*ClusterBroker {
	rows, byNode := []*ClusterBroker{}, map[wire.NodeID]*ClusterBroker{}
	for _, b := range image.Brokers() {
		row := &ClusterBroker{
			Node: b.Node, State: "up", Voter: slices.Contains(voters, b.Node), Rack: b.Rack,
			Address: cmp.Or(b.Addr(coord.ListenerClient), b.Addr(coord.ListenerTLS)),
		}
		switch {
		case b.Fenced:
			row.State, row.Reason = "down", b.Reason
		case b.Stopping:
			row.State = "stopping"
		case b.Leaving:
			row.State = "leaving"
		case b.Draining:
			row.State = "drained"
		}
		rows, byNode[b.Node] = append(rows, row), row
	}
	for t := range image.AllTopics() {
		for _, p := range t.States {
			for _, node := range p.Replicas {
				if row := byNode[node]; row != nil {
					row.count(p)
				}
			}
		}
	}
	return rows
}

func (b *ClusterBroker) count(p *coord.Partition) {
	b.Replicas++
	if p.InSync(b.Node) {
		b.InSync++
	}
	if p.Leader == b.Node {
		b.Leaders++
	}
}

func degradedRows(image *coord.Image) []DegradedPartition {
	rows := []DegradedPartition{}
	for t := range image.AllTopics() {
		for n, p := range t.States {
			if metrics.UnderReplicated(p) {
				rows = append(rows, DegradedPartition{t.Name, n, p.Leader, p.Replicas, append([]wire.NodeID{}, p.ISR...)})
			}
		}
	}
	slices.SortStableFunc(rows, func(a, b DegradedPartition) int { return cmp.Compare(len(a.ISR), len(b.ISR)) })
	return rows
}

func followerRows(set *repl.Set) []Follower {
	all, _ := metrics.Followers(set)
	// By whole seconds, so that healthy rows keep their places between refreshes.
	slices.SortStableFunc(all, func(a, b metrics.Follower) int { return cmp.Compare(b.Lag/time.Second, a.Lag/time.Second) })
	rows := []Follower{}
	for _, f := range all {
		rows = append(rows, Follower{f.Partition.Topic(), f.Partition.ID().Partition, f.Node, f.InSync, f.End, f.HighWatermark, f.LagRecords, f.Lag.Seconds()})
	}
	return rows
}
