package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/listener/kafka"
	"github.com/teralog/teralog/broker/internal/listener/native"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/clusterfile"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire/rpc"
)

// newServer sets the limits of native connections. It precedes the services, which
// share its memory budget.
func (b *Broker) newServer() *rpc.Server {
	c := &b.config
	return &rpc.Server{
		Requests:    mem.NewPool("requests"),
		Replies:     mem.NewPool("replies"),
		Hello:       b.node.Hello,
		Budget:      mem.NewSharedBudget(c.Memory),
		ConnBudget:  c.ConnMemory,
		MaxConns:    c.MaxConnections,
		AcceptRate:  int64(c.AcceptRate),
		MaxFile:     node.FileLimit(b.env.MaxFiles).MaxClientFile(),
		IdleTimeout: c.IdleTimeout,
		Paused:      b.reportAccept,
		Unfit:       b.events.HandshakeFailed,
		Log:         b.log,
	}
}

// reportAccept records why no client can be accepted for now, or with nil that this has ended.
func (b *Broker) reportAccept(err error) {
	if err == nil {
		b.events.Record(events.LimitLeft, slog.String("limit", "accept"))
		return
	}
	b.events.Record(events.LimitReached, slog.String("limit", "accept"), slog.Any("err", err))
}

// nativeService routes native requests to the services. Run gives it its listeners.
func (b *Broker) nativeService() (service, error) {
	b.reporter = &monitor.Reporter{
		Node: b.node, Data: b.data, Server: b.server, Events: &b.events.Buffer,
		Queue:     b.work.NewDetachedQueue("the console's overview", 1, console.MaxConnections(b.env.MaxFiles)), // it queries the disks
		ScrubRate: func() int64 { return b.live.current.Load().ScrubRate },
		Requests:  func() int64 { return b.native.Requests() },
	}
	services := &ops.Services{
		Node: b.node, Security: b.security, AuditHeads: b.auditHeads, Simulator: b.env.simulator,
		Data: b.data, Coordinators: b.coordinators, Damage: b.damage, Mirrors: b.mirrors, Cuts: b.cuts, Backups: b.backups, Erasures: b.erasures,
		Topics: b.topics, Cluster: b.admin, Local: b.local, Faults: b.faults, Reporter: b.reporter, Backlogs: b.backlogs,
		Activity: b.activity, Tenants: b.tenantUsage, Overrides: b.overrides, StoreKeys: b.storeKeys, Files: clusterfile.New(b.topics, b.work, b.env.NewID),
		Logs: &admin.Logs{
			Node: b.node, Topics: b.topics, Data: b.data, Compactor: b.compactor, Purger: b.purger, Tier: b.tier,
			Reads: b.work.NewDetachedQueue("a topic's recent batches", 1, 64),
		},
	}
	b.native = native.NewServer(native.Config{Services: services, Admission: b.admission, Logins: b.logins}, b.server)
	return service{health: func(r *health.Report) {
		monitor.CheckConnections(r, "native", int(b.server.Stats().Conns), b.admission.Defaults().MaxConnections)
	}}, nil
}

// kafkaService opens the Kafka listeners. Its drain waits for requests in
// progress, so it must follow the services that complete long polls.
func (b *Broker) kafkaService() (service, error) {
	c := &b.config
	configured := c.kafkaListeners()
	if len(configured) == 0 {
		return service{}, nil
	}
	server := b.newKafkaServer()
	if s := b.env.simulator; s != nil { // it has one port for each broker
		s.Listen(server.AddListener(configured[0].Name, nil, configured[0].policy()).ServeConn)
		return service{}, nil
	}
	var ports kafka.Ports
	for i, l := range configured {
		ln, err := b.env.Listen(l.Listen)
		if err != nil {
			ports.Close()
			if i == 0 && c.KafkaListen != "" {
				return service{}, fmt.Errorf("kafka-listen: %w", err)
			}
			return service{}, fmt.Errorf("kafka-listener %s: %w", l.Name, err)
		}
		name := coord.KafkaListener(l.Name)
		b.node.AdvertiseBound(name, l.Advertise, ln.Addr())
		var secure func() *tls.Config
		if l.TLS {
			secure = func() *tls.Config { return b.certs.Listener(name) }
		}
		port := server.AddListener(l.Name, secure, l.policy()).NewPort(ln, b.env.Listen)
		ports = append(ports, port)
		if l.TLS && b.certs.Unusable(name) != nil {
			b.closeUntilCertificate(port, l, ln.Addr())
			continue
		}
		b.log.Info("listening for Kafka clients", "addr", ln.Addr(), "advertised", b.node.ListenerAddr(c.Node, name), "tls", l.TLS, "listener", l.Name)
	}
	if c.clustered() || b.certs.Refusal() != nil {
		update := func() { ports.Update(b.node.Detector().Replaced()) }
		b.work.Every(b.work.NewQueue("the Kafka port", 1, 1), liveness.HeartbeatInterval, update)
	}
	return service{
		metrics: server.Metrics,
		health: func(r *health.Report) {
			for _, l := range server.Listeners() {
				label := "Kafka"
				if l.Name() != coord.DefaultKafkaListener {
					label = l.Name() + " Kafka"
				}
				monitor.CheckConnections(r, label, l.Connections(), b.admission.Defaults().MaxConnections)
				l.Health(r)
			}
			for _, port := range ports {
				port.Health(r)
			}
		},
		run: func(context.Context) { ports.Start() },
		drain: func() {
			ctx, cancel := context.WithTimeout(context.Background(), c.DrainTimeout)
			defer cancel()
			server.Shutdown(ctx)
		},
		close: ports.Close,
	}, nil
}

// closeUntilCertificate keeps a port closed until a reload has found its listener's files valid.
func (b *Broker) closeUntilCertificate(port *kafka.Port, l KafkaListener, bound net.Addr) {
	name := coord.KafkaListener(l.Name)
	b.log.Error("a Kafka listener stays closed until its files are corrected and reloaded", "listener", l.Name, "err", b.certs.Unusable(name))
	port.CloseUntil(func() bool {
		usable := b.certs.Unusable(name) == nil
		if usable {
			b.node.AdvertiseBound(name, l.Advertise, bound) // the certificate can decide the name
		}
		return usable
	})
}

func (b *Broker) newKafkaServer() *kafka.Server {
	c := &b.config
	return kafka.NewServer(kafka.Config{
		Node: c.Node, Cluster: b.node.Cluster(), Data: b.data, Admission: b.admission, Memory: b.data.Memory, Log: b.log,
		Image: b.node.Image, Leaving: b.node.Leaving, Replicas: b.node.Set(), NewID: b.env.NewID,
		Ops: b.native.Services, Logins: b.logins, Now: b.data.Now, HasStore: b.topics.HasStore,
		Times: b.server.Times(), CountRequest: b.native.CountRequest, Faults: b.faults, Simulator: b.env.simulator,
		AutoCreate: c.KafkaAutoCreate, DefaultPartitions: int32(max(c.KafkaPartitions, 1)), GroupRetention: cmp.Or(c.GroupRetention, group.DefaultRetention),
		TxnMaxTimeout:    c.TxnMaxTimeout,
		MaxInFlightBytes: c.ConnMemory, IdleTimeout: c.IdleTimeout,
	})
}

// HTTPHandler returns a new handler for the console, the HTTP API and the metrics. It is for a
// program that opens its broker with New; Serve listens on the http address by itself.
func (b *Broker) HTTPHandler() http.Handler {
	s := console.NewServer(b.log)
	s.Attach(b.consoleView())
	return s
}

// consoleView returns what the HTTP server may see of b.
func (b *Broker) consoleView() *console.Broker {
	c := &b.config
	view := &console.Broker{
		Node: c.Node, Records: c.HTTPRecords, Profiles: c.HTTPPprof, Actions: c.HTTPActions, Logins: c.requiresLogin(),
		Ops: b.native.Services, Relay: relay.Relay{Node: b.node, Peers: b.node.Net()}, Events: &b.events.Buffer,
		Readiness: func() health.Readiness { return monitor.Readiness(b.node, b.admission) },
		LogIn:     b.logins.HTTP, Image: b.node.Image, Owners: b.security.OwnersIn, Now: b.data.Now, Registry: b.registry,
	}
	if b.logins.Browsers() {
		view.SignOn = b.logins
	}
	for _, s := range b.services {
		view.Features = append(view.Features, s.routes...)
	}
	return view
}
