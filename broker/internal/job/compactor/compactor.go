package compactor

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Config connects a Compactor to its broker.
type Config struct {
	Set   *repl.Set
	Dirs  []*storage.Dir
	Image func() *coord.Image
	Work  *work.Set
	Now   func() mem.Now
	// Barrier calls done once Image is current.
	Barrier func(done func(error))
	// Failed reports a pass that failed and will be tried again.
	Failed func(p *repl.Partition, err error)

	Rate     int64 // bytes read and written per second and directory; 0: unlimited
	MapBytes int   // memory for keys, per directory
	// MaxDelaysLag is the compaction.max.lag of the delay topic, which keeps a cancelled
	// record until it is compacted; 0: none.
	MaxDelaysLag time.Duration
}

// A Compactor runs one pass at a time in each data directory and lane. It is safe for
// concurrent use.
type Compactor struct {
	Config
	// Hold, if set before the broker serves, returns the offset from which a
	// partition must keep its tombstones for a copy outside the replica set.
	Hold func(wire.PartitionID) wire.Offset
	// Unread, likewise, is told that the tombstones in [from, to) have expired, or that none has.
	// It returns the offset from which groups may need them, and calls repl.Set.Notify when that rises.
	Unread func(p *repl.Partition, from, to wire.Offset) wire.Offset
	// Settled, likewise, returns the offset from which records may still be taken back.
	Settled func(wire.PartitionID) wire.Offset
	// Paused, likewise, reports that only a repair may start a pass.
	Paused func() bool

	dirs     work.PerDir[*directory]
	watches  [2]*repl.Watch // by lane
	rate     atomic.Int64   // the Rate in force
	requests requests

	passes, failures, read, written, freed, removed atomic.Int64
}

// New starts a compactor on c.Work.
func New(config Config) *Compactor {
	c := &Compactor{Config: config, watches: [...]*repl.Watch{config.Set.Watch(), config.Set.Watch()}}
	c.SetRate(c.Rate)
	c.requests.byPartition = map[*repl.Partition]*request{}
	for _, dir := range c.Dirs {
		c.AddDir(dir)
	}
	return c
}

// SetRate changes Config.Rate, also for work in progress.
func (c *Compactor) SetRate(rate int64) { c.rate.Store(rate) }

// AddDir adds a data directory to those of the Config. Calls must not overlap.
func (c *Compactor) AddDir(dir *storage.Dir) {
	d := new(directory)
	for lane := range d.workers {
		d.workers[lane] = newWorker(c, dir, lane, &d.throttle)
	}
	c.dirs.Add(dir, d)
}

// revisit has the next round look at p.
func (c *Compactor) revisit(p *repl.Partition) { c.watches[laneOf(p)].Add(p) }

// wake starts that round now.
func (c *Compactor) wake(p *repl.Partition) {
	c.revisit(p)
	c.dirs.Get(p.Dir()).workers[laneOf(p)].task.Wake()
}

// Close abandons the passes that are waiting for their next step.
func (c *Compactor) Close() {
	for _, d := range c.dirs.Values() {
		for _, w := range d.workers {
			w.close()
		}
	}
}

// settings returns the settings of p's topic, or nil if it is not compacted, on hold or in the trash. A
// repair can need one more pass all the same, and so can an erasure in the trash.
func (c *Compactor) settings(p *repl.Partition) *coord.TopicConfig {
	switch t := c.Image().TopicByID(p.ID().Topic); {
	case t == nil || !t.Config.Cleanup.Compacts() && p.WantedCompaction() < 0:
		return nil
	case t.Trashed() && max(p.WantedCompaction(), c.requests.target(p)) <= p.View().Log.Cleaned():
		return nil
	case held(&t.Config) && p.WantedCompaction() < 0:
		return nil
	case t.ID == coord.DelaysTopic && c.MaxDelaysLag > 0:
		s := t.Config
		s.MaxCompactionLag = min(cmp.Or(s.MaxCompactionLag, c.MaxDelaysLag), c.MaxDelaysLag)
		return &s
	default:
		return &t.Config
	}
}

// held reports whether a hold allows only a repair's pass. That removes no more than another
// replica had before the hold, and without it that replica could not be repaired.
func held(s *coord.TopicConfig) bool { return s.Held() && !mem.Mutant("compaction ignores a hold") }

// plan returns the pass that is due by the settings s, which may be nil. It runs as the owner of l.
func (c *Compactor) plan(p *repl.Partition, s *coord.TopicConfig, l *storage.Log, now mem.Now) (*storage.Compaction, error) {
	v := p.View()
	if s == nil {
		return nil, nil
	}
	o := storage.CompactOptions{Stable: v.Stable, CleanedByAll: v.CleanedByAll, MinLag: s.CompactionLag,
		MaxLag: s.MaxCompactionLag, TombstoneRetention: s.TombstoneRetention, DirtyRatio: s.DirtyRatio, MapBytes: c.MapBytes}
	o.Incremental = p.ID().Topic == coord.DelaysTopic // MaxDelaysLag forces passes however little is new
	if laneOf(p) == coordinatorLane {
		o.MapBytes /= 4
	}
	if c.Hold != nil {
		o.CleanedByAll = min(o.CleanedByAll, c.Hold(p.ID()))
	}
	if held(s) {
		o.CleanedByAll = 0 // tombstones must not expire during the hold
	}
	if p.ID().Topic >= wire.FirstUserTopic {
		o.TombstoneGrace = s.TombstoneGrace()
	}
	if c.Unread != nil {
		from, to := l.TombstonesInGrace(o, now)
		o.Unread = c.Unread(p, from, to)
	}
	if c.Settled != nil {
		o.Stable = min(o.Stable, max(c.Settled(p.ID()), p.WantedCompaction())) // another replica got that far
	}
	target := max(c.requests.target(p), p.WantedCompaction())
	paused := c.Paused != nil && c.Paused()
	if paused || target >= 0 || o.Stable < v.Stable || o.CleanedByAll < v.CleanedByAll { // no event tells when these end
		c.revisit(p)
	}
	if held(s) || paused {
		if target = p.WantedCompaction(); max(l.View().Cleaned(), v.Start) >= target {
			return nil, nil
		}
	}
	if max(l.View().Cleaned(), v.Start) < target {
		o.Stable, o.MinLag, o.DirtyRatio = min(o.Stable, target), 0, 0 // the replica that chose target has applied the lag
	}
	if l.View().ActiveBase() < target && target <= v.End || l.View().ActiveOlder(s.MaxCompactionLag, now) {
		if err := l.Roll(); err != nil {
			return nil, err
		}
	}
	pass := l.PlanCompaction(o, now)
	if pass == nil {
		c.requests.settle(p, max(l.View().Cleaned(), v.Start), nil)
		c.watches[laneOf(p)].AddAt(p, l.NextCompaction(o, now))
	}
	return pass, nil
}

// Metrics writes the compactor's metrics.
func (c *Compactor) Metrics(w *metrics.Writer) {
	var dirty int64
	for _, p := range c.Set.Partitions() {
		if v := p.View().Log; c.settings(p) != nil {
			dirty += v.SealedBytes(max(v.Cleaned(), v.Start()), v.End())
		}
	}
	w.Gauge("teralog_compaction_dirty_bytes", "Bytes in sealed segments that have not been compacted yet.", float64(dirty))
	w.Counter("teralog_compaction_passes_total", "Completed compaction passes.", float64(c.passes.Load()))
	w.Counter("teralog_compaction_failures_total", "Compaction passes that failed.", float64(c.failures.Load()))
	w.Counter("teralog_compaction_read_bytes_total", "Bytes read by compaction.", float64(c.read.Load()))
	w.Counter("teralog_compaction_written_bytes_total", "Bytes written by compaction.", float64(c.written.Load()))
	w.Counter("teralog_compaction_freed_bytes_total", "Bytes by which compaction has shrunk logs.", float64(c.freed.Load()))
	w.Counter("teralog_compaction_removed_records_total", "Records removed by compaction.", float64(c.removed.Load()))
}
