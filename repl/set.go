package repl

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/internal/syncmap"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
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

// Host opens the log of a partition in dir, or creates it, and leads it with
// epoch, which is recorded durably if it is newer than the log's. The log is
// recovered and fsynced when Host returns. Several calls may run at once, for
// different partitions.
func (s *Set) Host(topic string, id wire.PartitionID, dir *storage.Dir, st Settings, epoch wire.Epoch, create bool, now mem.Now) error {
	open := dir.Open
	if create {
		open = dir.Create
	}
	return s.host(topic, id, dir, st, false, create, func() (*storage.Log, error) {
		l, err := open(topic, id, st.Log, now)
		if err == nil {
			if err = setEpoch(l, epoch, create); err != nil {
				l.Close()
			}
		}
		return l, err
	})
}

// Open is Host for a replica, which has no role until Partition.Assign.
func (s *Set) Open(topic string, id wire.PartitionID, dir *storage.Dir, st Settings, create bool, now mem.Now) error {
	return s.host(topic, id, dir, st, true, create, func() (*storage.Log, error) {
		if create {
			return dir.CreateReplica(topic, id, st.Log, s.fetchClient.BrokerEpoch() != 0, st.Flush == Sync, now)
		}
		return dir.OpenReplica(topic, id, st.Log, st.Flush == Sync, now)
	})
}

func (s *Set) host(topic string, id wire.PartitionID, dir *storage.Dir, st Settings, replicated, create bool, open func() (*storage.Log, error)) error {
	d := s.directory(dir)
	if err := d.disk.Err(); err != nil {
		return wire.Errorf(wire.CodeOffline, "host %s %d: %v", topic, id.Partition, err)
	}
	if err := s.reserve(id); err != nil {
		return err
	}
	defer s.unreserve(id)
	l, err := open()
	if err != nil {
		if errors.Is(err, storage.ErrSync) {
			dir.Fail(err)
			d.disk.Fail(err)
		}
		return fmt.Errorf("host %s %d: %w", topic, id.Partition, err)
	}
	p := newPartition(s, d, sched.Name{Topic: topic, ID: id}, l, st, replicated)
	p.follower.backfill.marked = l.MarkedBackfill()
	p.follower.backfill.created = replicated && (create || l.MarkedBackfill())
	if !s.put(p) {
		return errShutdown // the directory may have a new owner, so its files are left alone
	}
	if d.disk.Err() != nil {
		p.loop.Wake() // DiskFailed may have run before put
	}
	s.fetchServer.Rebind(id)
	return nil
}

// setEpoch sets the log's leader epoch, which the metadata holds durably. Opening
// writes no file for it, since that would dominate the start of a large node. A new
// log does, if there is space, so that its first append does not have to.
func setEpoch(l *storage.Log, epoch wire.Epoch, create bool) error {
	if l.NoteEpoch(epoch); !create {
		return nil
	}
	if err := l.SetEpoch(epoch); !disk.IsFull(err) {
		return err
	}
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
