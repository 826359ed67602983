package dedup

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	// followEvery bounds what a follower has left to index when it is elected.
	followEvery = 250 * time.Millisecond
	// sweepEvery is how often all gates get a turn, to expire ids, repeat what has failed, and notice the end of their replicas.
	sweepEvery = 5 * time.Second
	// troubleAfter is how long an index may be behind before health says so.
	troubleAfter = 10 * time.Second
)

// A Log reads a replica together with its part in tiered storage. Its methods may wait for the disk.
// For the object store they return a pendingRead.
type Log interface {
	View(*repl.Partition) *repl.View
	// Read appends verified batches from the one that holds from, at least one. It also returns their aborted transactions.
	Read(dst []byte, p *repl.Partition, v *repl.View, from, bound wire.Offset, maxBytes int) ([]byte, []wire.AbortedTxn, error)
	// FindAppendTime returns the first offset that was appended at or after a time, or else bound.
	FindAppendTime(p *repl.Partition, v *repl.View, wall int64, bound wire.Offset) (wire.Offset, error)
}

// Config connects a Service to its broker.
type Config struct {
	Replicas *repl.Set
	Log      Log
	Image    func() *coord.Image
	Memory   *mem.Budget
	Work     *work.Set
	Workers  int // for each data directory
	Now      func() mem.Now
}

// A Service has the gates of a broker's replicas. It starts no work until a topic has dedup.header.
// It is safe for concurrent use.
type Service struct {
	Config
	memory             *memory
	repeats, conflicts mem.Counter

	image   *coord.Image // of the last Changed
	started bool         // by Changed
	sweepAt time.Duration

	gateCount atomic.Int32
	gates     syncmap.Map // *gate by *repl.Partition; writes to other topics look here without a lock

	mu     sync.Mutex                   // for additions to gates, and for queues
	queues map[*storage.Dir]*work.Queue // so that a stalled disk delays only its own replicas
}

// New returns a service without gates.
func New(c Config) *Service {
	return &Service{Config: c, memory: newMemory(c.Memory), queues: map[*storage.Dir]*work.Queue{}}
}

// Changed follows the metadata. Calls must not overlap.
func (s *Service) Changed(image *coord.Image) {
	if s.started {
		return
	}
	for _, t := range image.TopicChanges(s.image) {
		s.started = s.started || t != nil && t.Config.DedupHeader != ""
	}
	if s.image = image; s.started {
		watch := s.Replicas.WatchWithoutPoints()
		s.Work.Every(s.Work.NewQueue("the ids of followers", 1, 1), followEvery, func() { s.follow(watch) })
		s.image = nil
	}
}

// follow wakes the gates whose replicas have changed, and at times all.
func (s *Service) follow(watch *repl.Watch) {
	now := s.Now()
	for _, p := range watch.Take(nil, now) {
		if g := s.gateOf(p, s.ruleOf(p).header != ""); g != nil {
			g.task.Wake()
		}
	}
	if now.Mono >= s.sweepAt {
		s.sweepAt = now.Mono + sweepEvery
		for _, g := range s.sortedGates() {
			g.task.Wake()
		}
	}
}

// ruleOf returns no rule for a replica that this broker has dropped.
func (s *Service) ruleOf(p *repl.Partition) rule {
	t := s.Image().TopicByID(p.ID().Topic)
	if t == nil || t.Config.DedupHeader == "" || s.Replicas.Replica(p.ID()) != p {
		return rule{}
	}
	return rule{t.Config.DedupHeader, t.Config.DedupWindow}
}

// Take takes over writes as Partition.Submit would, if their topic has dedup.header or earlier writes are still
// being checked. t may be nil. Unless enter is nil, Take may check them at once, without waiting for
// anything, and pass enter the partition whose event loop the caller then owns; see Partition.Produce.
func (s *Service) Take(t *coord.Topic, p *repl.Partition, writes []repl.Write, enter func(rpc.Later)) bool {
	enabled := t != nil && t.Config.DedupHeader != ""
	if !enabled && s.gateCount.Load() == 0 {
		return false
	}
	for {
		if g := s.gateOf(p, enabled); g == nil || g.enqueue(writes, enter) {
			return g != nil
		}
	}
}

// gateOf returns nil if the replica has no gate and is not to get one.
func (s *Service) gateOf(p *repl.Partition, create bool) *gate {
	if g, found := s.gates.Load(p); found {
		return g.(*gate)
	} else if !create {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.gateOf(p, false); g != nil {
		return g
	}
	if s.queues[p.Dir()] == nil {
		s.queues[p.Dir()] = s.Work.NewDetachedQueue("a check for repeats", s.Workers, 1)
	}
	empty := table{memory: s.memory}
	g := &gate{Service: s, replica: p, index: index{log: s.Log, replica: p, byID: empty, byContent: empty}}
	g.task = s.queues[p.Dir()].NewTask(func() { g.turn(nil) })
	s.gateCount.Add(1)
	s.gates.Store(p, g)
	return g
}

func (s *Service) remove(g *gate) {
	s.gates.Delete(g.replica)
	s.gateCount.Add(-1)
}

func (s *Service) sortedGates() (all []*gate) {
	for _, g := range s.gates.Range {
		all = append(all, g.(*gate))
	}
	slices.SortFunc(all, func(a, b *gate) int {
		x, y := a.replica.ID(), b.replica.ID()
		return cmp.Or(cmp.Compare(x.Topic, y.Topic), cmp.Compare(x.Partition, y.Partition))
	})
	return all
}

// Health reports the replicas whose index does not keep up.
func (s *Service) Health(r *health.Report) {
	for _, g := range s.sortedGates() {
		t, p := g.trouble.Load(), g.replica
		if t == nil || t.err != errMemory && r.Now.Mono-t.since < troubleAfter {
			continue
		}
		command := "teralog topic describe " + health.Quote(p.Topic())
		if name := fmt.Sprintf("%s/%d", p.Topic(), p.ID().Partition); p.View().Leading {
			r.Problem("dedup_behind", fmt.Sprintf("%s refuses writes: %v", name, t.err), command)
		} else {
			r.Warning("dedup_behind", fmt.Sprintf("%s could take no writes here after a failover: %v", name, t.err), command)
		}
	}
	if used, limit := s.memory.tables.Used(), s.memory.tables.Max(); used >= limit/5*4 {
		r.Warning("budget_low", fmt.Sprintf("the ids of dedup.window take %d %% of their limit", 100*used/limit), "teralog events")
	}
}

// WriteMetrics writes the service's metrics.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	w.Counter("teralog_dedup_repeats_total", "Records that were acknowledged and left out, since they repeat one within dedup.window.", float64(s.repeats.Load()))
	w.Counter("teralog_dedup_conflicts_total", "Records that were stored although their id was known, since their key or value differs.", float64(s.conflicts.Load()))
	w.Gauge("teralog_dedup_memory_bytes", "Memory for the ids of dedup.window, on leaders and followers.", float64(s.memory.tables.Used()))
}
