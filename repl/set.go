package repl

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/repl/internal/turns"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Set is the partitions this node hosts. Its methods may be called from any
// goroutine, unless the set is manual.
type Set struct {
	// Constant.
	config       SetConfig
	rt           *sched.Runtime
	fetchClient  *fetch.Client  // fetches from leaders
	fetchServer  *fetch.Server  // serves followers
	repairServer *repair.Server // serves other replicas' repairs

	// The table of partitions (hosted.go). Lookups take no lock.
	mu          sync.Mutex                    // guards all changes
	hosted      [shards]atomic.Pointer[shard] // copied on write
	listing     atomic.Pointer[listing]       // of hosted; nil after a change
	hostedCount int                           // with opening, at most MaxHosted
	opening     map[wire.PartitionID]bool     // reserved and not yet hosted
	closed      bool

	directories atomic.Pointer[[]*directory] // grows under mu
	running     context.Context              // of Run; guarded by mu

	readers atomic.Pointer[Readers] // nil until SetReaders

	watches   watches
	aging     *Watch // need retention or expiry
	appending *Watch // may be inside an append
	queued    *Watch // in a manual set, may have tasks
	producers producerBudget
	backfills turns.Queue

	stale     atomic.Bool  // see SetStale
	deleteBy  atomic.Int64 // see PermitDeletion
	scrubRate atomic.Int64 // see SetScrubRate
	delays    syncmap.Map  // *isr.Delays by follower
	times     Times
	count     replicationCounters

	flushing bool // a manual set is inside a StepFlushStart
}

// NewSet returns a set over the directories of c that hosts nothing yet.
func NewSet(c SetConfig) *Set {
	if c.Manual {
		c.Clock = nil
	} else if c.Clock == nil {
		panic("BUG: a set with loops needs a clock")
	}
	s := &Set{config: c.withDefaults(), opening: map[wire.PartitionID]bool{}}
	s.rt = sched.NewRuntime(c.Clock, s.config.Log)
	s.fetchClient = fetch.NewClient(s.rt, c.Self, transport{&s.config}, fetch.Sizing{Cores: c.Cores, PerDisk: c.Fetchers})
	s.directories.Store(new([]*directory))
	s.aging, s.appending, s.queued = s.Watch(), s.newWatch(), s.newWatch()
	s.SetScrubRate(s.config.ScrubRate)
	for _, dir := range c.Dirs {
		s.AddDir(dir)
	}
	s.fetchServer = fetch.NewServer(s.rt, s.source)
	s.repairServer = repair.NewServer()
	return s
}

// SetScrubRate changes SetConfig.ScrubRate.
func (s *Set) SetScrubRate(rate int64) {
	s.scrubRate.Store(rate)
	for _, d := range s.dirs() {
		d.scrubber.SetRate(rate)
	}
}

// Open opens the log of a replica in dir, or creates it. The replica has no role until
// Partition.Assign. The log is recovered and fsynced when Open returns. Several calls may
// run at once, for different partitions.
func (s *Set) Open(topic string, id wire.PartitionID, dir *storage.Dir, st Settings, create bool, now mem.Now) error {
	d := s.directory(dir)
	if err := d.disk.Err(); err != nil {
		return wire.Errorf(wire.CodeOffline, "host %s %d: %v", topic, id.Partition, err)
	}
	if err := s.reserve(id); err != nil {
		return err
	}
	defer s.unreserve(id)
	var l *storage.Log
	var err error
	if create {
		l, err = dir.CreateReplica(topic, id, st.Log, s.fetchClient.BrokerEpoch() != 0, st.Flush == Sync, now)
	} else {
		l, err = dir.OpenReplica(topic, id, st.Log, st.Flush == Sync, now)
	}
	if err != nil {
		if errors.Is(err, storage.ErrSync) {
			dir.Fail(err)
			d.disk.Fail(err)
		}
		return fmt.Errorf("host %s %d: %w", topic, id.Partition, err)
	}
	p := newPartition(s, d, sched.Name{Topic: topic, ID: id}, l, st)
	p.follower.backfill.marked = l.MarkedBackfill()
	p.follower.backfill.created = create || l.MarkedBackfill()
	if !s.put(p) {
		return errShutdown // the directory may have a new owner, so its files are left alone
	}
	if d.disk.Err() != nil {
		p.loop.Wake() // DiskFailed may have run before put
	}
	s.fetchServer.Rebind(id)
	return nil
}

// Drop stops the partition and closes its log, whose files stay. Writes that
// wait are completed first: those in the log after a flush. It returns when
// nothing of the partition runs any more.
func (s *Set) Drop(id wire.PartitionID) error {
	p := s.get(id)
	if p == nil {
		return fmt.Errorf("drop %v: %w", id, errDropped)
	}
	p.follower.cursor.Abandon()
	s.remove(id)
	s.fetchServer.Rebind(id)
	err := p.close(errDropped)
	p.ager.countProducers(0)
	p.log.checkpoints.Invalidate() // a recovery point of this log must not be saved for a later replica
	return err
}

// Relocate drops a replica and completes the copy of its log in another
// directory. It blocks. The replica stays closed, also after an error.
func (s *Set) Relocate(p *Partition, r *storage.Relocation, now mem.Now) error {
	if err := s.Drop(p.name.ID); err != nil {
		return err
	}
	return r.Finish(p.log.storage, p.cleanEnd, now)
}

// Close stops every partition and closes the logs. What it returns, for each
// directory that has not failed, is for Dir.Close. It is called once.
func (s *Set) Close() map[*storage.Dir][]storage.CleanEnd {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.rt.Stop()
	all := s.Partitions()
	for _, p := range all {
		p.loop.beginClose(errShutdown)
	}
	s.fetchServer.Close(errShutdown)
	ends := map[*storage.Dir][]storage.CleanEnd{}
	s.whileCheckingDisks(func() {
		for _, p := range all {
			if err := p.close(errShutdown); err != nil {
				s.config.Log.Error("partition did not close cleanly", "topic", p.name.Topic, "part", p.name.ID.Partition, "err", err)
				continue
			}
			ends[p.dir.storage] = append(ends[p.dir.storage], p.cleanEnd)
		}
		for _, d := range s.dirs() {
			d.join()
		}
	})
	for _, d := range s.dirs() {
		if d.disk.Err() != nil {
			delete(ends, d.storage)
		} else if ends[d.storage] == nil {
			ends[d.storage] = []storage.CleanEnd{}
		}
	}
	return ends
}

// Leader returns the partition if this node leads it. The error is NOT_LEADER.
func (s *Set) Leader(id wire.PartitionID) (*Partition, error) {
	if p := s.get(id); p != nil && p.role.newest.Load().Leader == s.config.Self {
		if p.leader.suspended() {
			return nil, errSuspended
		}
		return p, nil
	}
	return nil, wire.CodeNotLeader
}

// Replica returns the partition in whatever role, nil if it is not hosted.
func (s *Set) Replica(id wire.PartitionID) *Partition { return s.get(id) }
