package broker

import (
	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/broker/internal/metrics"
)

// clusterStatusService reports on brokers and replication.
func (b *Broker) clusterStatusService() (service, error) {
	return service{
		metrics: func(w *metrics.Writer) {
			metrics.Cluster(w, b.config.Node, b.coord)
			metrics.Replication(w, b.set)
		},
		routes: []console.Route{console.ClusterRoute(b.config.Node, b.coord, b.set, b.env.Now)},
	}, nil
}
