package purge

import (
	"cmp"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Config connects a Service to its broker. No function may block.
type Config struct {
	Node   wire.NodeID
	Set    *repl.Set
	Dirs   []*storage.Dir
	Work   *work.Set
	Now    func() mem.Now
	Image  func() *coord.Image
	Submit func(coord.Command, func(coord.Result, error))

	Interval time.Duration // between rounds; 0: purge only on request
	Rate     int64         // bytes read and written per second and directory; 0: unlimited
}

// A Service purges one broker's replicas. It is safe for concurrent use.
type Service struct {
	Config
	workers  work.PerDir[*worker]
	rate     atomic.Int64 // the Rate in force
	rewrites atomic.Int64

	mu        sync.Mutex
	unsaved   map[wire.PartitionID]wire.Offset
	targets   map[wire.PartitionID]target // at most one for each local replica
	announced int64                       // the version of the marks in announceTrims
	nextRound time.Duration
	nextList  time.Duration // of the quarantines
}

// A target is how far a replica is to be purged.
type target struct {
	before  wire.Offset
	done    bool
	since   time.Duration // when it was last done
	err     error         // of the last attempt
	retryAt time.Duration
}

// New starts a service on c.Work.
func New(c Config) *Service {
	s := &Service{Config: c, unsaved: map[wire.PartitionID]wire.Offset{}, targets: map[wire.PartitionID]target{}}
	s.SetRate(c.Rate)
	s.nextRound = c.Now().Mono + min(c.Interval, 10*time.Second) // a restart must not postpone it
	s.nextList = c.Now().Mono + listEvery
	for _, dir := range c.Dirs {
		s.AddDir(dir)
	}
	c.Work.Every(c.Work.NewQueue("a round of purges", 1, 1), time.Second, s.tick)
	return s
}

// SetRate changes Config.Rate, also for work in progress.
func (s *Service) SetRate(rate int64) { s.rate.Store(rate) }

// AddDir adds a data directory to those of the Config. Calls must not overlap.
func (s *Service) AddDir(dir *storage.Dir) {
	s.workers.Add(dir, newWorker(s, dir))
}

// Close stops the work. The next start removes its temporary files.
func (s *Service) Close() {
	for _, w := range s.workers.Values() {
		w.close()
	}
}

func (s *Service) tick() {
	image, now := s.Image(), s.Now().Mono
	s.mu.Lock()
	s.announceTrims(image)
	ops := s.unsavedOps(image)
	if now >= s.nextRound {
		s.nextRound, ops = now+cmp.Or(s.Interval, time.Hour), append(ops, s.beginRound(image, now)...)
	}
	busy, list := len(s.targets) > 0, now >= s.nextList
	if list {
		s.nextList = now + listEvery
	}
	s.mu.Unlock()
	if len(ops) > 0 {
		s.Submit(coord.Put{Ops: ops[:min(len(ops), maxOps)]}, func(coord.Result, error) {}) // a later tick repeats it
	}
	for _, w := range s.workers.Values() {
		if list {
			w.listDue.Store(true)
		}
		if busy || list {
			w.task.Wake()
		}
	}
}

// announceTrims passes new marks to the replicas, while some wait to copy and so hear nothing from their leaders.
func (s *Service) announceTrims(image *coord.Image) {
	if image.TableVersion(table) == s.announced || s.Set.WaitingBackfills() == 0 {
		return
	}
	s.announced = image.TableVersion(table)
	for item := range image.Items(table, "") {
		s.Set.ExpectTrim(partitionOf(item), markOf(item))
	}
}

// beginRound makes every mark and the start of each delay topic due, and returns deletions of those whose topic is gone.
// It checks finished replicas again, since a repair or a move may have copied old bytes.
func (s *Service) beginRound(image *coord.Image, now time.Duration) (garbage []coord.Op) {
	maps.DeleteFunc(s.targets, func(id wire.PartitionID, _ target) bool { return s.Set.Replica(id) == nil })
	for item := range image.Items(table, "") {
		if id := partitionOf(item); image.Partition(id) == nil {
			garbage = append(garbage, coord.Op{Table: table, Key: item.Key, Delete: true, Expect: item.Version})
		} else if p := s.Set.Replica(id); p != nil && s.Interval > 0 {
			// A log that lost records, or was rewound, may start below an old mark.
			s.aim(id, min(markOf(item), p.View().Start), now)
		}
	}
	for claim := range delay.Claims(image) { // a claim precedes the first trim, and outlasts delay.target
		if p := s.Set.Replica(claim.Source); p != nil && s.Interval > 0 {
			s.aim(claim.Source, p.View().Start, now)
		}
	}
	return garbage
}

// aim sets a replica's target. s.mu is held.
func (s *Service) aim(id wire.PartitionID, before wire.Offset, now time.Duration) {
	t, known := s.targets[id]
	if !known || t.done {
		t = target{since: now}
	}
	if p := s.Set.Replica(id); p != nil && t.before != before {
		s.Set.Notify(p) // for tiered storage, which calls Due
	}
	t.before = before
	s.targets[id] = t
}

// Hasten purges a local replica without waiting for a round, because its space is needed. A
// leader needs no mark, so that the brokers' own trims count too.
func (s *Service) Hasten(p *repl.Partition) {
	v := p.View()
	before := v.Start
	if !v.Leading {
		mark, _ := s.Image().Get(table, p.ID().String())
		before = min(before, markOf(mark))
	}
	if v.Err == nil && v.Log.Unpurged(before) {
		s.Local(&wire.PurgeRequest{ID: p.ID(), Before: before})
	}
}

// Round returns a value that changes when a round begins.
func (s *Service) Round() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nextRound
}

// Throttle counts other rewrites in a directory against the rate, and waits as long as that takes.
func (s *Service) Throttle(co *task.Coro, dir *storage.Dir, bytes int64) {
	co.Sleep(s.Charge(dir, bytes))
}

// Charge is Throttle for a caller that does the waiting itself.
func (s *Service) Charge(dir *storage.Dir, bytes int64) time.Duration {
	w := s.workers.Get(dir)
	w.setRate()
	w.throttle.Take(s.Now(), bytes)
	return w.throttle.Wait(s.Now())
}

// Due returns the offset below which a partition's records are to be removed by now.
func (s *Service) Due(id wire.PartitionID) wire.Offset {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.targets[id].before
}

// Local purges this broker's replica now, and returns the progress.
func (s *Service) Local(req *wire.PurgeRequest) *wire.PurgeResponse {
	resp, p := &wire.PurgeResponse{Before: req.Before}, s.Set.Replica(req.ID)
	if p == nil || p.View().Err != nil || p.View().Start < req.Before {
		resp.Pending = fmt.Sprintf("the replica on node %d is offline or has not caught up", s.Node)
		return resp
	}
	defer s.workers.Get(p.Dir()).task.Wake()
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, known := s.targets[req.ID]; !known || t.before < req.Before || t.done && p.View().Log.Unpurged(req.Before) {
		s.aim(req.ID, req.Before, s.Now().Mono)
	}
	if t := s.targets[req.ID]; t.err != nil {
		resp.Pending, resp.Failed = fmt.Sprintf("node %d: %v", s.Node, t.err), true
	} else if !t.done {
		resp.Pending = fmt.Sprintf("node %d is rewriting a segment", s.Node)
	}
	return resp
}

// Health reports the replicas that fail to purge, or are late, and the copies that no purge reaches.
func (s *Service) Health(r *health.Report) {
	for _, w := range s.workers.Values() {
		w.reportQuarantine(r)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, t := range s.targets {
		if p := s.Set.Replica(id); p != nil && !t.done && (t.err != nil || r.Now.Mono-t.since > max(s.Interval, time.Minute)) {
			cause := "the rewrite has not finished"
			if t.err != nil {
				cause = t.err.Error()
			}
			r.Warning("purge_overdue", fmt.Sprintf("the files of %s/%d still hold trimmed records: %s", p.Topic(), id.Partition, cause),
				"teralog topic trim --before 0 --purge --wait "+health.Quote(p.Topic()))
		}
	}
}

// Metrics writes the service's metrics.
func (s *Service) Metrics(w *metrics.Writer) {
	pending := 0.0
	s.mu.Lock()
	for _, t := range s.targets {
		pending += metrics.Bool(!t.done)
	}
	s.mu.Unlock()
	w.Gauge("teralog_purge_pending_replicas", "Replicas whose trimmed records are due for removal from their files.", pending)
	w.Family("teralog_quarantine_bytes", metrics.Gauge, "Size of the records in quarantine, which only an operator deletes.", "dir")
	for _, worker := range s.workers.Values() {
		w.Sample(float64(worker.quarantineBytes()), worker.dir.Path())
	}
	w.Counter("teralog_purge_segments_total", "Segments cleared of trimmed records.", float64(s.rewrites.Load()))
}
