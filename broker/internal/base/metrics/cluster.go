package metrics

import (
	"slices"
	"strconv"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Health counts the partitions of a whole cluster that need attention.
type Health struct {
	Partitions      int `json:"partitions"`
	Offline         int `json:"offline"`          // without a leader
	UnderMinISR     int `json:"under_min_isr"`    // refusing acks=all
	UnderReplicated int `json:"under_replicated"` // with a replica out of sync
}

// ClusterHealth counts over all topics, internal ones included.
func ClusterHealth(image *coord.Image) (h Health) {
	for t := range image.AllTopics() {
		for _, p := range t.States {
			h.Partitions++
			if p.Leader == wire.NoNode {
				h.Offline++
			}
			if !image.CanCommit(t, p, p.ISR) {
				h.UnderMinISR++
			}
			if UnderReplicated(p) {
				h.UnderReplicated++
			}
		}
	}
	return h
}

// UnderReplicated reports whether a replica is out of sync, other than one that
// a move is still copying.
func UnderReplicated(p *coord.Partition) bool {
	return slices.ContainsFunc(p.Replicas, func(n wire.NodeID) bool { return !p.InSync(n) && !slices.Contains(p.Adding, n) })
}

// Cluster writes the state of the whole cluster as node self knows it.
func Cluster(w *Writer, self wire.NodeID, metadata *coord.Coord) {
	image := metadata.Image()
	h := ClusterHealth(image)
	w.Gauge("teralog_feature_level", "Feature level of the cluster.", float64(image.Level()))
	w.Gauge("teralog_metadata_index", "Newest metadata entry that this broker has applied.", float64(image.Version()))
	w.Gauge("teralog_controller", "1 on the broker that is the controller.", Bool(metadata.Controller() == self))
	copies := 0
	for t := range image.AllTopics() {
		if t.Config.Mirror == coord.MirrorTarget {
			copies++
		}
	}
	w.Gauge("teralog_cluster_standby_topics", "Topics of the cluster that are a mirror's copies; 0 on a source, and after a promotion.", float64(copies))
	w.Family("teralog_broker_up", Gauge, "1 for each broker of the cluster that is not fenced.", "node")
	for _, b := range image.Brokers() {
		w.Sample(Bool(!b.Fenced), strconv.Itoa(int(b.Node)))
	}
	w.Gauge("teralog_cluster_partitions_offline", "Partitions of the cluster without a leader.", float64(h.Offline))
	w.Gauge("teralog_cluster_partitions_under_min_isr", "Partitions of the cluster with in-sync replicas below min.insync.replicas or min.insync.racks.", float64(h.UnderMinISR))
	w.Gauge("teralog_cluster_partitions_under_replicated", "Partitions of the cluster with a replica that is out of sync.", float64(h.UnderReplicated))
}
