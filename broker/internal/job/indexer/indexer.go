package indexer

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
)

const (
	pollEvery  = time.Second
	retryAfter = 5 * time.Second
	// overdueAfter is how long a replica may fail, or be far behind, before health says so.
	overdueAfter = time.Minute
	behindBytes  = 1 << 30
)

// Config connects an Indexer to its broker.
type Config struct {
	Set   *repl.Set
	Dirs  []*storage.Dir
	Work  *work.Set
	Now   func() mem.Now
	Image func() *coord.Image
	Rate  int64 // bytes per second and directory that are read from disk; 0: unlimited
}

// An Indexer is safe for concurrent use.
type Indexer struct {
	Config
	workers  work.PerDir[*worker]
	rate     atomic.Int64 // the Rate in force
	watch    *repl.Watch
	failures atomic.Int64
	closed   atomic.Bool
}

// New starts an indexer on c.Work.
func New(c Config) *Indexer {
	x := &Indexer{Config: c, watch: c.Set.Watch()}
	x.SetRate(c.Rate)
	for _, dir := range c.Dirs {
		x.AddDir(dir)
	}
	return x
}

// SetRate changes Config.Rate.
func (x *Indexer) SetRate(rate int64) { x.rate.Store(rate) }

// AddDir adds a data directory to those of the Config. Calls must not overlap.
func (x *Indexer) AddDir(dir *storage.Dir) {
	w := &worker{Indexer: x, dir: dir, delays: map[*repl.Partition]delay{}}
	w.task = x.Work.NewDetachedQueue("a key index", 1, 1).NewTask(w.run)
	x.workers.Add(dir, w)
	w.task.WakeOnTick(pollEvery)
}

// Close ends the work after the current steps, and does not wait for those.
func (x *Indexer) Close() { x.closed.Store(true) }

// spec returns what p is to index. It returns false while its topic is unknown.
func spec(image *coord.Image, p *repl.Partition) (keyindex.Spec, bool) {
	t := image.TopicByID(p.ID().Topic)
	if t == nil {
		return keyindex.Spec{}, false
	}
	return t.Config.KeyIndex(), true
}

// Health reports the replicas whose index fails or does not keep up.
func (x *Indexer) Health(r *health.Report) {
	for _, w := range x.workers.Values() {
		w.mu.Lock()
		for p, d := range w.delays {
			if r.Now.Mono-d.since < overdueAfter {
				continue
			}
			cause := "more than 1 GiB is not indexed yet"
			if d.err != nil {
				cause = d.err.Error()
			}
			r.Warning("index_behind", fmt.Sprintf("look-ups in %s/%d have to scan: %s", p.Topic(), p.ID().Partition, cause),
				"teralog topic describe "+health.Quote(p.Topic()))
		}
		w.mu.Unlock()
	}
}

// Metrics writes the indexer's metrics.
func (x *Indexer) Metrics(w *metrics.Writer) {
	var size, pending int64
	image := x.Image()
	for _, p := range x.Set.Partitions() {
		if spec, _ := spec(image, p); !spec.IsZero() {
			index, unindexed := p.View().Log.KeyIndexBytes(spec)
			size, pending = size+index, pending+unindexed
		}
	}
	w.Gauge("teralog_key_index_bytes", "Size of the key indexes on this broker's disks.", float64(size))
	w.Gauge("teralog_key_index_pending_bytes", "Local bytes of indexed topics that a look-up still has to scan.", float64(pending))
	w.Counter("teralog_key_index_failures_total", "Steps of indexing that failed and will be repeated.", float64(x.failures.Load()))
}
