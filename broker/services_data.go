package broker

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"runtime"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/trace"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backlog"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	minDelayedFetches = 1 << 14
	// defaultReadWorkers lets one worker verify while another waits for the disk.
	defaultReadWorkers = 2
)

// dataService serves produce, fetch, offset and trim requests.
func (b *Broker) dataService() (service, error) {
	b.openAdmission()
	c := dataplane.Config{
		Rights: ops.ForDataPlane(),
		Node:   b.node.ID(), Replicas: b.node.Set(),
		Image: b.node.Image, Resolve: b.node.Barriers().Resolve, Partition: b.node.Leader, Dirs: b.node.Dirs().Open(), Admission: b.admission, Memory: b.server.Budget, Work: b.work, Now: b.env.Now,
		Parallelism: 1, IOWorkers: cmp.Or(b.config.ReadWorkers, defaultReadWorkers), CatchUpRate: b.config.CatchUpRate,
		LatestTime: b.node.LatestTime,
		MaxFiles:   b.env.MaxFiles,
		MaxDelayed: max(minDelayedFetches, 2*b.config.MaxConnections), // one for each connection of both protocols
	}
	if !b.env.Manual {
		c.Parallelism, c.Sleep = runtime.GOMAXPROCS(0), time.Sleep
	}
	b.data = dataplane.New(c)
	racks := new(monitor.Racks)
	return service{
		health: func(r *health.Report) {
			monitor.CheckLeaderRacks(r, b.node.Image())
			if metadata := b.node.Coord(); metadata.Controller() == r.Node {
				racks.Check(r, metadata.Image(), metadata.Voters())
			}
			b.data.Health(r)
		},
		metrics: b.data.WriteMetrics,
		changed: b.data.Dedup.Changed,
		run: func(ctx context.Context) {
			mem.TrimPools(ctx, []*mem.Pool{b.server.Requests, b.server.Replies, dataplane.Buffers})
		},
		drain: b.data.Drain,
		dirAdded: func(d *storage.Dir) {
			b.admission.AddDir(d)
			b.data.AddDir(d)
			b.pollDisk(d)
		},
	}, nil
}

func (b *Broker) openAdmission() {
	c := &b.config
	tenants := map[string]admission.Rates{}
	for _, t := range c.Tenants {
		tenants[t.Name] = admission.Rates(t.Rates)
	}
	b.admission = admission.New(admission.Config{
		Defaults: c.admissionDefaults(), Tenants: tenants, Dirs: b.node.Dirs().Open(), Now: b.env.Now, Load: b.load,
		OnRefusal: func(l wire.Limit, addr string, count int64) {
			b.events.Record(events.ClientRefused, slog.String("reason", l.String()), slog.String("remote", addr), slog.Int64("count", count))
		},
		OnWatermark: func(reached bool, fields ...slog.Attr) {
			if reached {
				b.events.Record(events.LimitReached, fields...)
			} else {
				b.events.Record(events.LimitLeft, fields...)
			}
		},
	})
	for _, d := range b.node.Dirs().Open() {
		b.pollDisk(d)
	}
}

func (b *Broker) pollDisk(d *storage.Dir) {
	if !b.env.Manual { // simulated disks are meant to fill to the last byte
		b.work.Every(b.work.NewDetachedQueue("a disk poll", 1, 1), time.Second, func() { b.admission.PollDisk(d) }).Wake()
	}
}

// load returns the share in use of the broker's scarcest resource.
func (b *Broker) load() float64 {
	load := max(b.data.Load(), monitor.DiskLoad(b.node.Set(), b.config.DirtyLimit))
	if b.env.Manual {
		return load
	}
	return max(load, monitor.CPULoad())
}

// traceService exports sampled spans of the data path.
func (b *Broker) traceService() (service, error) {
	endpoint, err := trace.ParseEndpoint(b.config.TraceEndpoint)
	if err != nil {
		return service{}, exitcode.With(exitcode.Config, fmt.Errorf("trace-endpoint: %w", err))
	}
	headers, err := b.config.traceHeaders()
	if err != nil {
		return service{}, exitcode.With(exitcode.Config, err)
	}
	e := trace.NewExporter(trace.Config{Endpoint: endpoint, Headers: headers, Rate: b.config.TraceSample, Node: b.config.Node, Now: b.env.Now, Log: b.log})
	b.data.Tracer = e
	return service{run: e.Run, metrics: e.WriteMetrics}, nil
}

func (c *Config) traceHeaders() (http.Header, error) {
	if c.TraceHeadersFile == "" {
		return nil, nil
	}
	text, err := c.keyFiles().ReadFile("trace-headers-file", c.TraceHeadersFile, false)
	if err != nil {
		return nil, err
	}
	headers, err := trace.ParseHeaders(text)
	if err != nil {
		return nil, fmt.Errorf("trace-headers-file %s: %w", c.TraceHeadersFile, err)
	}
	return headers, nil
}

// coordinatorService runs groups, transactions and delayed records.
func (b *Broker) coordinatorService() (service, error) {
	c := coordinators.Config{
		Node: b.node, Data: b.data, Work: b.work, Events: &b.events, Log: b.log,
		Mirrors: meta.Metadata{}, RemoteBacklog: b.tier.Backlog,
		NewID: b.env.NewID, GroupRetention: b.config.GroupRetention, TxnMaxTimeout: b.config.TxnMaxTimeout,
		CheckDelivery: b.security.CheckDelivery, PrepareLetters: b.security.PrepareLetters,
	}
	c.Erased = func(id wire.TopicID) func(*wire.Record) bool { return b.erasures.ErasedRetries(id) }
	c.EraseDelaysAfter = b.config.purgeInterval() / 2
	if b.faults != nil {
		c.DelayTime = b.faults.DelayTime
	}
	s := coordinators.New(c)
	b.topics.Delays = s.Delays
	if b.coordinators = s; b.faults != nil {
		b.faults.Coordinators = s
	}
	return service{health: s.Health, metrics: s.WriteMetrics, changed: func(*coord.Image) { s.Refresh() }, drain: s.Close}, nil
}

// mirrorService copies topics from other clusters, and serves their mirrors.
func (b *Broker) mirrorService() (service, error) {
	tokens, err := b.config.mirrorTokens(b.env.Dial)
	if err != nil {
		return service{}, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	n := b.node
	certificateField := ""
	if b.config.verifiesClients() && b.logins.CertificateField != "none" {
		certificateField = b.logins.CertificateField
	}
	s := mirror.New(host.Config{
		Erasures: func() host.Erasures { return b.erasures },
		Node:     n.ID(), Cluster: n.Cluster(), Work: b.work, Wheel: b.work.Wheel(), Now: b.env.Now, Data: b.data, Net: n.Net(),
		Dial: b.env.mirrorDialer(ctx), Image: n.Image, Controller: n.Coord().Controller, Barrier: n.Barrier, Submit: n.Submit,
		CallCoordinator: b.coordinators.Locator.Call, Tiered: b.config.TierURL != "", StateChanged: b.reportMirror,
		DialKafka: b.env.kafkaDialer(ctx), AlterACLs: b.security.AlterACLs, Trail: b.security.Trail, Tier: b.tier, Keys: b.keys,
		Coordinators: b.coordinators, Store: b.coordinators.MirrorStore, Tokens: tokens, Stale: func() bool { return n.Detector().Stale() },
		Protections: b.config.protections(), Dirs: n.Dirs().Open,
		Logins: host.Logins{
			Required: b.logins.Required, Passwords: b.logins.Passwords, Subjects: b.logins.CertificateField == "subject",
			CertificateField: certificateField, Issuer: b.config.OIDCIssuer, TokenSettings: b.config.tokenSettings(),
		},
		Rewound: func(name, topic string, partition int32, from, to wire.Offset) {
			b.events.Record(events.MirrorRewound, slog.String("mirror", name), slog.String("topic", topic), slog.Int("part", int(partition)),
				slog.Int64("from", int64(from)), slog.Int64("to", int64(to)))
		},
		Overtaken: func(name, gap string) {
			b.events.Record(events.MirrorOvertaken, slog.String("mirror", name), slog.String("err", gap))
		},
	})
	b.mirrors = s
	b.compactor.Settled, b.tier.Settled = s.Settled, s.Settled
	return service{
		health:  s.Health,
		metrics: s.WriteMetrics,
		changed: func(*coord.Image) { s.Refresh() },
		drain:   s.Close,
		close:   cancel,
	}, nil
}

// backlogService keeps topics from outrunning their backlog.groups.
func (b *Broker) backlogService() (service, error) {
	s := backlog.New(backlog.Config{
		Node: b.node, Data: b.data, Tier: b.tier, Work: b.work, Changes: b.coordinators.Changes,
		QuotaNearlyFull: b.tenantUsage.NearlyFull, AnyQuotaNearlyFull: b.tenantUsage.AnyNearlyFull,
	})
	b.backlogs = s
	b.data.CheckBacklog, b.tier.Committed = s.Admit, s.Committed
	b.compactor.Hold = func(id wire.PartitionID) wire.Offset { return min(b.mirrors.Source.Held(id), s.Position(id)) }
	b.tier.Unread, b.compactor.Unread = s.Waits.Objects, s.Waits.Tombstones
	b.node.Set().SetReaders(s.Waits.Segments)
	return service{health: s.Health, metrics: s.WriteMetrics, changed: s.Changed}, nil
}

// cutService takes the cuts that other clusters' mirrors ask for.
func (b *Broker) cutService() (service, error) {
	b.cuts = cut.New(cut.Config{Node: b.node, Data: b.data, Coordinators: b.coordinators, Work: b.work, NewID: b.env.NewID})
	return service{metrics: b.cuts.WriteMetrics}, nil
}

func (b *Broker) reportMirror(name string, state wire.MirrorState, failure string) {
	switch state {
	case wire.MirrorFailed:
		b.events.Record(events.MirrorFailed, slog.String("mirror", name), slog.String("err", failure))
		b.security.Trail.RecordEnd("mirror.end", "mirror "+name, failure)
	case wire.MirrorPromoted:
		b.security.Trail.RecordEnd("mirror.end", "mirror "+name+" is promoted", "")
		b.events.Record(events.MirrorPromoted, slog.String("mirror", name))
	}
}
