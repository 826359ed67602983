package storekeys

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/job/backup"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	publishRetry = time.Second
	// While a broker lacks a key, the controller lists the stores after each change of the
	// brokers' keys, and then after pauses that grow between these bounds.
	minScanPause, maxScanPause = 10 * time.Second, 10 * time.Minute
)

// Config connects a Service to its broker.
type Config struct {
	Node    *node.Node
	Work    *work.Set
	Keys    *objstore.Keyring
	Tier    objstore.Store // may be nil
	Backups *backup.Service
}

// A Service is one broker's part in watching the keys. Its methods are safe for concurrent
// use and do not block.
type Service struct {
	Config
	ctx    context.Context
	cancel context.CancelFunc

	listings           *work.Queue
	publisher, scanner *work.Task
	publishing         atomic.Bool
	last               atomic.Pointer[scanResult] // nil: none yet
}

// A scanResult is the controller's latest listing of the stores.
type scanResult struct {
	usage
	err     error
	version int64         // of the table when it began
	pause   time.Duration // after it
	next    time.Duration // when it is due again; monotonic
}

// New returns a service that is idle in a cluster without keys.
func New(c Config) *Service {
	s := &Service{Config: c, listings: c.Work.NewDetachedQueue("listing keys", 1, 4)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.publisher = c.Work.NewQueue("publishing keys", 1, 1).NewTask(s.publish)
	s.scanner = c.Work.NewDetachedQueue("a search for the keys in use", 1, 1).NewTask(s.scanIfDue)
	s.Changed(c.Node.Image())
	return s
}

// Close abandons the listings.
func (s *Service) Close() { s.cancel() }

// Changed follows a change of the metadata, or a reload of the key file.
func (s *Service) Changed(image *coord.Image) {
	if s.Keys.Current() != 0 || len(registered(image)) > 0 {
		s.publisher.Wake()
		s.scanner.Wake()
	}
}

func (s *Service) publish() {
	ops := publication(s.Node.Image(), s.Node.ID(), s.Keys.IDs())
	if len(ops) == 0 || !s.publishing.CompareAndSwap(false, true) {
		return
	}
	s.Node.Submit(coord.Put{Ops: ops}, func(_ coord.Result, err error) {
		if s.publishing.Store(false); err != nil {
			s.publisher.WakeAt(s.Node.Now().Mono + publishRetry)
		} else {
			s.publisher.Wake() // the file may have been reloaded meanwhile
		}
	})
}

func (s *Service) leads() bool { return s.Node.Coord().Controller() == s.Node.ID() }

// scanIfDue finds out what needs the keys that some broker lacks.
func (s *Service) scanIfDue() {
	image := s.Node.Image()
	if !s.leads() || len(incomplete(image)) == 0 {
		return
	}
	result, version := s.last.Load(), image.TableVersion(table)
	if result == nil || result.version != version {
		result = new(scanResult)
	}
	if result.pause == 0 || s.Node.Now().Mono >= result.next {
		result = &scanResult{version: version, pause: task.Backoff(result.pause, minScanPause, maxScanPause)}
		result.usage, result.err = s.scan(s.Backups.ScheduleURL())
		result.next = s.Node.Now().Mono + result.pause
		s.last.Store(result)
	}
	s.unregister(image, result)
	s.scanner.WakeAt(result.next)
}

// unregister forgets the keys that no broker has and nothing needs. A broker that has loaded
// one again meanwhile registers it anew.
func (s *Service) unregister(image *coord.Image, result *scanResult) {
	var put coord.Put
	for _, id := range incomplete(image) {
		if h := holdersOf(image, id); result.err == nil && len(h.having) == 0 && result.hidden[id] == 0 && needs(image, result, id, h) == "" {
			put.Ops = append(put.Ops, coord.Op{Table: table, Key: keyPrefix + id.String(), Delete: true})
		}
	}
	if len(put.Ops) > 0 {
		s.Node.Submit(put, func(coord.Result, error) {}) // the next scan repeats it if need be
	}
}

// needs says in words what needs a key, or returns "" if at most hidden objects do. result may be nil.
func needs(image *coord.Image, result *scanResult, id objstore.KeyID, h holders) string {
	var all []string
	add := func(n int64, what string) {
		if n > 0 {
			all = append(all, fmt.Sprint(n, " ", what))
		}
	}
	if len(h.encrypting) > 0 {
		all = append(all, "new objects of "+nodes(h.encrypting))
	}
	if result != nil && result.tiered[id]+result.backups[id] > result.hidden[id] {
		add(result.tiered[id], "tiered objects")
		add(result.backups[id], "objects of backups")
	}
	add(meta.SecretsByKey(image)[id], "mirrors")
	return strings.Join(all, "; ")
}

func nodes(ids []wire.NodeID) string {
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
	if len(ids) == 1 {
		return "node " + list
	}
	return "nodes " + list
}

// Health reports, on the controller, the keys that some broker lacks.
func (s *Service) Health(r *health.Report) {
	const command = "teralog cluster keys"
	image := s.Node.Image()
	if !s.leads() {
		return
	}
	result := s.last.Load()
	for _, id := range incomplete(image) {
		h := holdersOf(image, id)
		cause := fmt.Sprintf("the key %v is missing from store-key-file on %s", id, nodes(h.lacking))
		switch need := needs(image, result, id, h); {
		case need != "":
			r.Problem("store_key", cause+", and is needed by: "+need, command)
		case result == nil || result.version != image.TableVersion(table):
			r.Warning("store_key", cause+"; the stores are being searched for its objects", command)
		case result.err != nil:
			r.Warning("store_key", fmt.Sprintf("%s, and may be needed: %v", cause, result.err), command)
		case result.hidden[id] > 0:
			r.Warning("store_key", fmt.Sprintf("%s, and is needed to bring back %d deleted objects that the bucket keeps", cause, result.hidden[id]), command)
		case len(h.having) > 0:
			r.Warning("store_key", cause+"; nothing needs it now", command)
		}
	}
}

// WriteMetrics writes the number of this broker's keys.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	w.Gauge("teralog_store_keys", "Keys in this broker's store-key-file; 0: it encrypts nothing.", float64(len(s.Keys.IDs())))
}
