package repl

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A directory holds the services that the partitions of one data directory share.
// It is safe for concurrent use.
type directory struct {
	set          *Set
	storage      *storage.Dir
	disk         *disk.Monitor
	flusher      *flush.Scheduler
	checkpointer *checkpoint.Checkpointer
	scrubber     *checkpoint.Scrubber
	closeSlots   *closeSlots

	editWorkers   *sched.Pool // log edits and sync markers
	readWorkers   *sched.Pool // reads for other replicas
	repairWorkers *sched.Pool // repairs and producer replays

	loops      sync.WaitGroup // the goroutines of checkpointer, write-back, journal and scrubber
	slowWrites mem.Breaker    // refuses writes while disk.Delay is too long

	hosted        atomic.Int64 // replicas
	retentionHeld atomic.Bool
	stalled       atomic.Bool // see Set.SetStalled

	// The cached result of oldestAppend, and when it was computed.
	appendAge, appendAgeAt atomic.Int64
	scanning               sync.Mutex
}

func newDirectory(s *Set, dir *storage.Dir) *directory {
	c := &s.config
	d := &directory{
		set:           s,
		storage:       dir,
		editWorkers:   sched.NewPool(s.rt),
		readWorkers:   sched.NewPool(s.rt),
		repairWorkers: sched.NewPool(s.rt),
	}
	d.disk = disk.NewMonitor(s.rt, dir, disk.Limits{SlowAfter: c.SlowAfter, FailAfter: c.FailAfter}, d)
	d.flusher = flush.NewScheduler(s.rt, d.disk, c.Flushers, c.DirtyLimit)
	d.closeSlots = newCloseSlots(s.rt, d.disk, c.Flushers)
	d.checkpointer = checkpoint.New(d.checkpointConfig())
	d.scrubber = checkpoint.NewScrubber(d.checkpointConfig())
	return d
}

func (d *directory) checkpointConfig() checkpoint.Config {
	c := &d.set.config
	return checkpoint.Config{
		Runtime: d.set.rt,
		Disk:    d.disk,
		Flusher: d.flusher,
		Logs:    func() []*checkpoint.Log { return d.set.list().logs },
		BeforeRound: func(now mem.Now) {
			for _, p := range d.set.aging.Take(d.storage, now) {
				p.log.checkpoints.WantRetain()
			}
		},
		PointEvery:  c.PointEvery,
		RetainEvery: c.TidyEvery,
		ScrubEvery:  c.ScrubEvery,
		ScrubRate:   d.set.scrubRate.Load(),
	}
}

// AddDir adds a data directory. It must not be called during or after Close.
func (s *Set) AddDir(dir *storage.Dir) {
	d := newDirectory(s, dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	isReplica := func(p storage.FoundPartition) bool { return p.ID.Topic != wire.MetadataTopic }
	if dir != s.config.MetadataDir || slices.ContainsFunc(dir.Partitions(), isReplica) { // or it would count in the number of fetchers
		s.fetchClient.AddDisk(d.disk)
	}
	s.directories.Store(new(append(s.dirs(), d)))
	if s.running != nil {
		d.startLoops(s.running)
	}
}

func (s *Set) dirs() []*directory { return *s.directories.Load() }

func (s *Set) directory(dir *storage.Dir) *directory {
	for _, d := range s.dirs() {
		if d.storage == dir {
			return d
		}
	}
	panic("BUG: a data directory that is not the set's")
}

// Slow reports whether a flush in dir takes longer than SlowAfter. Any goroutine.
func (s *Set) Slow(dir *storage.Dir) bool { return s.directory(dir).disk.Slow() }

// Full reports whether a replica in dir has recently run out of space. Any goroutine.
func (s *Set) Full(dir *storage.Dir) bool { return s.directory(dir).disk.Full() }

// checkDisks looks for slow and hung disks, and at their journals.
func (s *Set) checkDisks(now mem.Now) {
	for _, d := range s.dirs() {
		d.disk.Check(now, d.busySince(now), d.oldestAppend(now))
		d.flusher.CheckJournal(now.Mono)
	}
}

// busySince returns when the oldest running flush, checkpoint or close began, or now.
func (d *directory) busySince(now mem.Now) time.Duration {
	return min(d.flusher.BusySince(now.Mono), d.checkpointer.BusySince(now.Mono), d.closeSlots.busySince(now.Mono))
}

// oldestAppend returns the age of the oldest running append, which reveals a slow
// disk as well as a flush does. It scans the written partitions and may be called a thousand
// times a second, so the result is cached for a sixteenth of RefuseAfter.
func (d *directory) oldestAppend(now mem.Now) time.Duration {
	if now.Mono-time.Duration(d.appendAgeAt.Load()) < d.set.config.RefuseAfter/16 || !d.scanning.TryLock() {
		return time.Duration(d.appendAge.Load())
	}
	defer d.scanning.Unlock()
	var age time.Duration
	for _, p := range d.set.appending.Take(d.storage, now) {
		if start := time.Duration(p.log.appendStart.Load()); start != 0 {
			d.set.appending.Add(p)
			age = max(age, now.Mono-start)
		}
	}
	d.appendAgeAt.Store(int64(now.Mono))
	d.appendAge.Store(int64(age))
	return age
}

// DiskSlow implements disk.Observer.
func (d *directory) DiskSlow(took time.Duration) {
	d.set.config.emit(Event{Kind: DirectorySlow, Dir: d.storage, Took: took})
}

// DiskFailed implements disk.Observer. Each partition goes offline in its own event loop.
func (d *directory) DiskFailed(err error, writeNote func()) {
	for _, p := range d.set.Partitions() {
		if p.dir == d {
			p.loop.Wake()
		}
	}
	d.set.rt.Spawn(func() {
		d.tryWriteNote(writeNote)
		d.set.config.emit(Event{Kind: DirectoryFailed, Dir: d.storage, Err: err})
	})
}
