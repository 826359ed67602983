package broker

import (
	"context"
	"slices"
	"sync"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backlog"
	"github.com/teralog/teralog/broker/internal/job/backup"
	"github.com/teralog/teralog/broker/internal/job/compactor"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/indexer"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/job/purge"
	"github.com/teralog/teralog/broker/internal/job/storekeys"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/listener/native"
	"github.com/teralog/teralog/broker/internal/ops/activity"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/inject"
	"github.com/teralog/teralog/broker/internal/ops/overrides"
	"github.com/teralog/teralog/broker/internal/ops/tenants"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/storage"
)

// openServices builds the features on the open node. Each may use those before it.
// Their requests are the rows of ops.Table.
func (b *Broker) openServices() error {
	for _, open := range []func() (service, error){
		b.dataService,
		b.securityService,
		b.requiredLoginsService,
		b.traceService,
		b.registryService,
		b.compactionService,
		b.purgeService,
		b.indexService,
		b.tierService,
		b.auditHeadService,
		b.storageMonitorService,
		b.faultService,
		b.coordinatorService,
		b.isolationService,
		b.clockService,
		b.adminService,
		b.usageService,
		b.overridesService,
		b.healService,
		b.mirrorService,
		b.backlogService,
		b.cutService,
		b.backupService,
		b.erasureService,
		func() (service, error) {
			b.storeKeys = storekeys.New(storekeys.Config{Node: b.node, Work: b.work, Keys: b.keys, Tier: b.tier.Store, Backups: b.backups})
			return storeKeysService(b.storeKeys), nil
		},
		func() (service, error) { return service{health: b.certs.Health}, nil },
		b.nativeService,
		b.actionService,
		b.statusService,
		b.kafkaService, // last
	} {
		s, err := open()
		if err != nil {
			return err
		}
		b.services = append(b.services, s)
	}
	return b.node.Attach(node.Subscriber{TopicDeleted: b.data.Forget, Changed: b.services.changed}, b.native.PeerHandlers())
}

// features holds what the constructors in openServices create for later ones.
type features struct {
	admission    *admission.Controller
	data         *dataplane.Plane
	logins       *auth.Logins
	security     *security.Service
	topics       *admin.Topics
	compactor    *compactor.Compactor
	purger       *purge.Service
	indexer      *indexer.Indexer
	tier         *tier.Tier
	auditHeads   *audit.Heads
	faults       *inject.Service // nil in production
	coordinators *coordinators.Set
	damage       *coordinators.Damage
	admin        *admin.Service
	local        *admin.Local
	activity     *activity.Service
	tenantUsage  *tenants.Service
	overrides    *overrides.Service
	mirrors      *mirror.Service
	cuts         *cut.Service
	backups      *backup.Service
	erasures     *erasure.Service
	backlogs     *backlog.Service
	storeKeys    *storekeys.Service
	registry     *schemaregistry.Registry // nil without one
	native       *native.Server
}

// A service connects one feature to the broker. Every field is optional. Only
// routes, run, drain and close may block.
type service struct {
	metrics func(*metrics.Writer)
	health  func(*health.Report) // adds what keeps the feature from serving; called concurrently
	routes  []console.Route

	// changed is called serially with each image, once the local replicas reflect it.
	changed func(*coord.Image)
	// dirAdded is called serially with each new data directory, before that is used.
	dirAdded func(*storage.Dir)

	run   func(context.Context) // gets a goroutine, except in a manual broker
	drain func()                // shutdown has begun: complete long polls
	close func()                // called in reverse order, before the logs close
}

// A serviceList calls the hooks of its services.
type serviceList []service

func (l serviceList) run(ctx context.Context, loops *sync.WaitGroup) {
	for _, s := range l {
		if s.run != nil {
			loops.Go(func() { s.run(ctx) })
		}
	}
}

func (l serviceList) health(r *health.Report) {
	for _, s := range l {
		if s.health != nil {
			s.health(r)
		}
	}
}

func (l serviceList) changed(image *coord.Image) {
	for _, s := range l {
		if s.changed != nil {
			s.changed(image)
		}
	}
}

func (l serviceList) dirAdded(d *storage.Dir) {
	for _, s := range l {
		if s.dirAdded != nil {
			s.dirAdded(d)
		}
	}
}

// writeMetrics writes the metrics of all services.
func (l serviceList) writeMetrics(w *metrics.Writer) error {
	for _, s := range l {
		if s.metrics != nil {
			s.metrics(w)
		}
	}
	return w.Flush()
}

func (l serviceList) drain() {
	for _, s := range l {
		if s.drain != nil {
			s.drain()
		}
	}
}

func (l serviceList) close() {
	for _, s := range slices.Backward(l) {
		if s.close != nil {
			s.close()
		}
	}
}
