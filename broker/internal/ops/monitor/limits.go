package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
)

// CheckMetadataLimits warns of partitions, brokers and tables that are near their limits.
// Every broker would find the same, so only the controller calls it.
func CheckMetadataLimits(r *health.Report, image *coord.Image) {
	perTopic := health.Limit{Unit: "partitions", Max: coord.MaxTopicPartitions, Command: "teralog topic ls"}
	partitions := 0
	for _, t := range slices.AppendSeq(image.DeletedTopics(), image.AllTopics()) {
		partitions += len(t.States)
		perTopic.Check(r, "topic "+t.Name, len(t.States))
	}
	total := health.Limit{Unit: "partitions", Max: coord.MaxClusterPartitions, Command: "teralog topic ls"}
	total.Check(r, "the cluster", partitions)

	brokers := health.Limit{Unit: "brokers", Max: coord.MaxBrokers, Command: "teralog node ls"}
	brokers.Check(r, "the cluster", len(image.Brokers()))
	for _, b := range image.Brokers() {
		most := min(cmp.Or(b.MaxHosted, coord.MaxPartitions), coord.MaxPartitions)
		replicas := health.Limit{Unit: "replicas", Max: most, Command: "teralog node ls"}
		replicas.Check(r, fmt.Sprint("node ", b.Node), image.Load(b.Node).Replicas)
	}
	whole := health.Limit{Unit: "bytes of metadata", Max: coord.MaxMetadataBytes, Command: "teralog topic ls"}
	whole.Check(r, "the cluster", image.Bytes())
	size := health.Limit{Unit: "bytes", Max: coord.MaxTableBytes, Command: "teralog events"}
	for table, bytes := range image.TableSizes {
		size.Check(r, "the metadata table "+table, bytes)
	}
}

// CheckConnections warns if the listener of a protocol is near max-connections.
func CheckConnections(r *health.Report, protocol string, open, most int) {
	limit := health.Limit{Unit: "connections (max-connections)", Max: most, Command: "teralog top"}
	limit.Check(r, "the "+protocol+" listener", open)
}

func checkProducers(r *health.Report, p *repl.Partition) {
	limit := health.Limit{Unit: "producers that may still retry", Max: storage.DefaultMaxProducers}
	if n := int(p.Stats().UnfinishedProducers); limit.Near(n) && p.View().Leading {
		name := fmt.Sprintf("%s/%d", p.Topic(), p.ID().Partition)
		limit.Command = "teralog partition describe " + health.Quote(name)
		limit.Check(r, name, n)
	}
}
