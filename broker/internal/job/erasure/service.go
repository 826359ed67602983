package erasure

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/job/compactor"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/purge"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	// While parts are open, a broker looks at the metadata's version after pollAfter, and at its replicas after retryAfter.
	pollAfter  = 250 * time.Millisecond
	retryAfter = 5 * time.Second
)

// Config connects a Service to its broker. No function may block.
type Config struct {
	Node      *node.Node
	Work      *work.Set
	Compactor *compactor.Compactor
	Purger    *purge.Service
	Owners    func(*coord.Image) *ownership.Index

	// Appending reports whether a mirror may be about to append records to a partition that an image erases.
	Appending func(*coord.Image, wire.PartitionID) bool

	// Sweep searches for the copies of the erasures that DueSweeps returns. Unlike the others, it may wait.
	Sweep func(*task.Coro, *Service)

	// Reporters add the statements about places outside the cluster's replicas to a receipt.
	Reporters []func(*coord.Image, erased.Header) []wire.ErasureStatement
}

// A Service is one broker's part in the erasures. Its methods are safe for concurrent use and do not block.
type Service struct {
	Config
	replicaLoop, finishLoop, sweepLoop, reviewLoop loop
	rewrites                                       atomic.Int64
	settled                                        atomic.Int64 // Health has found that the headers up to this version wait for nothing

	unswept unsweptSet
	review  review
	index   partIndex
}

// New returns a service whose work begins when Changed finds some.
func New(c Config) *Service {
	s := &Service{Config: c}
	s.replicaLoop = loop{node: c.Node, group: c.Work.NewDetachedQueue("an erasure", 1, 1).NewGroup(), needed: s.hasParts, pass: (&replicaWorker{Service: s, oversized: map[searchID]searchResult{}}).pass}
	s.finishLoop = loop{node: c.Node, group: c.Work.NewQueue("the end of an erasure", 1, 1).NewGroup(), needed: s.hasParts, pass: s.finishParts}
	s.sweepLoop = loop{node: c.Node, group: c.Work.NewQueue("an erasure's search for copies", 1, 1).NewGroup(), needed: s.unswept.any,
		pass: func(co *task.Coro) (again bool) {
			s.Sweep(co, s)
			return false
		}}
	s.review.replicaWorker.Service = s
	s.reviewLoop = loop{node: c.Node, group: c.Work.NewDetachedQueue("a review of erasures", 1, 1).NewGroup(), needed: s.review.needed, pass: s.review.pass}
	return s
}

// Changed starts the work that an image asks for. Calls must not overlap.
func (s *Service) Changed(image *coord.Image) {
	s.index.follow(image)
	if hasWork(image) {
		s.replicaLoop.start()
		s.finishLoop.start()
	}
	if image.TableLen(erased.HeadersTable) > 0 && s.review.needed() {
		s.reviewLoop.start()
	}
	if s.unswept.follow(image) {
		s.sweepLoop.start()
	}
}

func (s *Service) hasParts() bool { return hasWork(s.Node.Image()) }

func hasWork(image *coord.Image) bool {
	return image.TableLen(erased.OpenTable)+image.TableLen(erased.ConfirmationsTable) > 0
}

// A loop calls pass while that is needed: when the metadata has changed, and else after retryAfter or when pass has asked for it.
type loop struct {
	node   *node.Node
	group  *task.Group
	needed func() bool
	pass   func(*task.Coro) (again bool)
	active atomic.Bool
}

func (l *loop) start() {
	if !l.active.Swap(true) {
		l.group.Go(l.run, func(error) {})
	}
}

func (l *loop) run(co *task.Coro) error {
	var seen int64
	var due time.Duration
	for ; ; co.Sleep(pollAfter) {
		image := l.node.Image()
		if !l.needed() {
			if l.active.Store(false); l.needed() { // start may have found the loop active
				l.start()
			}
			return nil
		}
		version := image.TableVersion(erased.OpenTable) + image.TableVersion(erased.ConfirmationsTable) + image.TableVersion(erased.HeadersTable)
		if version == seen && l.node.Now().Mono < due {
			continue
		}
		again := false
		co.Try(func() error { // it logs a panic, and the next pass may succeed
			again = l.pass(co)
			return nil
		})
		if seen, due = version, l.node.Now().Mono+retryAfter; again {
			due = 0
		}
	}
}

// Put commits operations, in as many commands as they need.
func (s *Service) Put(co *task.Coro, ops []coord.Op) error {
	for len(ops) > 0 {
		some := erased.Fitting(ops)
		if _, err := task.Await(co, func(done func(coord.Result, error)) { s.Node.Submit(coord.Put{Ops: some}, done) }); err != nil {
			return err
		}
		ops = ops[len(some):]
	}
	return nil
}

func (s *Service) isController() bool { return s.Node.Coord().Controller() == s.Node.ID() }

// Health reports the erasures that take too long. Every broker finds the same.
func (s *Service) Health(r *health.Report) {
	image := s.Node.Image()
	late := max(4*s.Purger.Interval, 10*time.Minute) // the records, their copies, and a round to spare
	settled, since := image.TableVersion(erased.HeadersTable), s.settled.Load()
	if settled == since {
		return
	}
	var overdue string
	for item := range image.Items(erased.HeadersTable, "") {
		if item.Version <= since {
			continue
		}
		h := erased.HeaderOf(item)
		if overdue != "" || time.Duration(r.Now.Wall-h.Created)*time.Millisecond < late {
			settled = min(settled, item.Version-1)
			continue
		}
		first := s.Receipt(image, h).Statements[0]
		if first.State > wire.ErasureRemains {
			settled = min(settled, item.Version-1)
		}
		if first.State == wire.ErasureUnconfirmed {
			overdue = h.ID
			r.Warning("erasure_overdue", fmt.Sprintf("erasure %s is not finished: %s: %s", h.ID, first.Subject, first.Detail), "teralog erasure describe "+h.ID)
		}
	}
	s.settled.Store(settled)
}

// Metrics writes the service's metrics.
func (s *Service) Metrics(w *metrics.Writer) {
	w.Gauge("teralog_erasures_pending", "Erasures whose records or copies are still being removed.", float64(len(s.unswept.all())))
	w.Counter("teralog_erasure_segments_total", "Segments rewritten without erased records.", float64(s.rewrites.Load()))
}

func comparePartitions(a, b wire.PartitionID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
