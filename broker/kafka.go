package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"

	"github.com/teralog/teralog/broker/internal/kafka"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// kafkaService opens the Kafka listener. Its drain waits for requests in
// progress, so it must follow the services that answer long polls.
func (b *Broker) kafkaService() (service, error) {
	c := &b.config
	if c.KafkaListen == "" {
		return service{}, nil
	}
	ln, err := b.env.Listen(c.KafkaListen)
	if err != nil {
		return service{}, fmt.Errorf("kafka-listen: %w", err)
	}
	b.advertise(coord.ListenerKafka, cmp.Or(c.KafkaAdvertise, ln.Addr().String()))
	b.log.Info("listening for Kafka clients", "addr", ln.Addr(), "advertised", b.listenerAddr(c.Node, coord.ListenerKafka), "tls", c.KafkaTLS)
	var secure func() *tls.Config
	if c.KafkaTLS {
		secure = b.certs.Clients
	}
	server := kafka.NewServer(kafka.Config{
		Node: c.Node, Cluster: b.Cluster(), Data: b.data, Groups: b.groups, Txns: b.txns, Admission: b.admission, Memory: b.data.Memory, Log: b.log,
		Image: b.Image, Replicas: b.set, Barrier: b.barrier, NewID: b.env.NewID, NewProducer: b.coord.NextProducer,
		FindCoordinator: b.findCoordinator, CommitTxnOffsets: b.commitTxnOffsets, AdmitPartitions: b.admitCreate,
		Logins: b.logins, Security: b.security, Submit: b.submitAdmin,
		Times: b.server.Times(), CountRequest: func(api wire.API) { b.endpoints[api].requests.Add(1) },
		AutoCreate: c.KafkaAutoCreate, DefaultPartitions: int32(max(c.KafkaPartitions, 1)),
		MaxConnections: c.MaxConnections, MaxInFlightBytes: c.ConnMemory, IdleTimeout: c.IdleTimeout,
	})
	return service{
		metrics: server.Metrics,
		run:     func(context.Context) { server.Serve(ln, secure) },
		drain: func() {
			ctx, cancel := context.WithTimeout(context.Background(), c.DrainTimeout)
			defer cancel()
			server.Shutdown(ctx)
		},
		close: func() { ln.Close() },
	}, nil
}
