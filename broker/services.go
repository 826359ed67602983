package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/admin"
	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/auth"
	"github.com/teralog/teralog/broker/internal/compactor"
	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/delay"
	"github.com/teralog/teralog/broker/internal/group"
	"github.com/teralog/teralog/broker/internal/health"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/broker/internal/purge"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/tier"
	"github.com/teralog/teralog/broker/internal/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// serviceTable lists the constructors of the broker's features, in start order.
func serviceTable() []func(*Broker) (service, error) {
	return []func(*Broker) (service, error){
		(*Broker).dataService,
		(*Broker).securityService,
		(*Broker).traceService,
		(*Broker).eventService,
		(*Broker).topicService,
		(*Broker).compactionService,
		purgeService,
		(*Broker).tierService,
		(*Broker).storageHealthService,
		(*Broker).groupService,
		(*Broker).txnService,
		(*Broker).delayService,
		isolationService,
		salvageService,
		(*Broker).adminService,
		healthService,
		(*Broker).mirrorService,
		(*Broker).metricsService,
		(*Broker).clusterStatusService,
		(*Broker).consoleService,
		(*Broker).kafkaService, // last
	}
}

// features holds what the constructors in serviceTable create.
type features struct {
	admission   *admission.Controller
	data        *dataplane.Plane
	logins      *auth.Logins
	security    *security.Service
	compactor   *compactor.Compactor
	purger      *purge.Service
	tier        *tier.Tier
	groups      *group.Coordinator
	txns        *txn.Coordinator
	participant *txn.Participant
	delays      *delay.Coordinator
	admin       *admin.Service
}

// A service connects one feature to the broker. Every field is optional. Only
// routes, run, drain and close may block.
type service struct {
	calls   map[wire.API]func(*wire.Call) // handlers on the client listeners
	peer    map[wire.API]func(*wire.Call) // handlers on the peer listener
	metrics func(*metrics.Writer)
	health  func(*health.Report) // adds what keeps the feature from serving; called concurrently
	routes  []console.Route

	// changed is called serially with each image, once the local replicas reflect it.
	changed func(*coord.Image)
	// leadership is called serially when this broker begins or ceases to lead a partition.
	leadership func(id wire.PartitionID, epoch wire.Epoch, leads bool)

	run   func(context.Context) // gets a goroutine, except in a manual broker
	drain func()                // shutdown has begun: answer long polls
	close func()                // called in reverse order, before the logs close
}

// An endpoint is the handler of one API on the client listeners.
type endpoint struct {
	serve    func(*wire.Call)
	requests mem.Counter
}

func (b *Broker) openServices() error {
	b.endpoints = map[wire.API]*endpoint{}
	for _, open := range serviceTable() {
		s, err := open(b)
		if err != nil {
			return err
		}
		for api, serve := range s.calls {
			if b.endpoints[api] != nil {
				panic(fmt.Sprintf("BUG: two services handle %v", api))
			}
			b.endpoints[api] = &endpoint{serve: serve}
		}
		b.services = append(b.services, s)
	}
	return nil
}

func (b *Broker) metadataChanged(image *coord.Image) {
	for _, s := range b.services {
		if s.changed != nil {
			s.changed(image)
		}
	}
}

func (b *Broker) runServices(ctx context.Context) {
	for _, s := range b.services {
		if s.run != nil {
			b.loop(func() { s.run(ctx) })
		}
	}
}

func (b *Broker) drainServices() {
	for _, s := range b.services {
		if s.drain != nil {
			s.drain()
		}
	}
}

func (b *Broker) closeServices() {
	for _, s := range slices.Backward(b.services) {
		if s.close != nil {
			s.close()
		}
	}
}
