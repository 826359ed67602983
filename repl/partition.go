package repl

import (
	"math"
	"sync/atomic"

	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/pending"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Partition is this node's replica of one partition. Any goroutine may call its
// methods, unless the set is manual.
//
// With many partitions, cache misses are most of a small write's cost. So the parts that it
// touches lie here by value, next to each other and before the others.
type Partition struct {
	// Constant.
	name sched.Name // topic and ID
	set  *Set       // hosts the partition
	dir  *directory // holds its log

	// Shared between goroutines. Each type says which methods are for the event loop.
	configured atomic.Pointer[Settings] // the newest settings, never nil: Configure stores, the loop applies
	due        atomic.Uint64            // a bit for each Watch that holds it: set and cleared under that one's lock
	publisher  publisher                // the View: the loop stores it before it responds, anyone loads it
	role       role                     // the assignment: Assign stores the newest, the loop applies it
	fetches    pending.Fetches          // waiting consumers: anyone adds, the loop wakes; closed once offline
	sends      pending.Sends            // responses to producers: the loop adds, afterIteration makes them
	source     fetch.Source             // followers' positions: sessions write, the loop reads; kept in every role
	loop       eventLoop                // queues work and runs it on one goroutine at a time

	// Owned by the event loop. These parts hold no *Partition; they use what connect gives them.
	log      localLog         // the log and its offsets; not to be touched while an edit owns it
	follower follower         // copies the leader's log; reset with each leader epoch
	writer   writer           // writes from their checks to their acks; empty unless leading
	leader   leader           // followers' progress, trims and drain; idle unless leading
	repairer *repair.Repairer // restores damaged records in any role; setRole keeps its assignment current
	readable bool             // the flushed records can still be read; false unless offline

	// Owned by the event loop. These work across the parts above, so they call the Partition.
	upkeep upkeep // all that an append, a flush or a commit does not need
	ager   ager   // retention and expiry

	// Shared between goroutines, and rarely used.
	donor       *repair.Donor // reads for other replicas' repairs, on workers, from Views only
	untrusted   atomic.Bool   // replicated records may be missing: set on opening, cleared by Set.Registered
	interrupted atomic.Bool   // offline only because of a shortage: the loop sets it before publishing the error
	hosted      atomic.Bool   // it is in the set's table

	// Written by the loop as it ends, and read only after that.
	cleanEnd storage.CleanEnd // where the closed log ends; valid if closeErr is nil
	closeErr error            // why the log did not close cleanly, or nil
}

// newPartition returns a partition without a role.
func newPartition(s *Set, d *directory, name sched.Name, log *storage.Log, st Settings) *Partition {
	p := &Partition{name: name, set: s, dir: d}
	p.connect(log, &st)
	p.configured.Store(&st)

	v := log.View()
	a := &Assignment{Leader: wire.NoNode, LeaderEpoch: v.Epoch()}
	p.untrusted.Store(!log.Trusted())
	p.log.markedSync = log.MarkedSync()
	p.repairer.Recovered()
	p.role.self, p.role.epoch = s.config.Self, a.LeaderEpoch
	p.role.newest.Store(a)
	p.setRole(a)

	p.log.restoreOffsets(log.Recovery().Committed, p.repairer.Incomplete())
	p.fetches.Init(s.config.MaxParked, p.log.offsets.highWatermark)
	p.publisher.setLog(v)
	p.publish()
	return p
}

// connect builds the parts of the partition and gives each its dependencies.
func (p *Partition) connect(log *storage.Log, st *Settings) {
	s, d, id := p.set, p.dir, p.name.ID
	loop, role, pub := &p.loop, &p.role, &p.publisher

	guard := sched.NewGuard(s.rt, p.name, loop.Wake)
	flushes, checkpoints := &p.log.flush, &p.log.checkpoints
	target := &repair.Target{Name: p.name, Log: log, Disk: d.disk, Checkpoints: checkpoints, Guard: guard, Loop: loop, Publisher: pub}
	editor := repair.NewEditor(target, d.editWorkers)
	p.repairer = repair.NewRepairer(editor, &p.follower, s.fetchClient, d.repairWorkers, s.rt.Log)
	p.donor = repair.NewDonor(target, d.readWorkers)
	p.donor.OnWanted = func() { s.Notify(p) }
	log.OnTrouble(func() {
		s.Notify(p)
		loop.Wake() // starts the repair
	})
	p.upkeep.p = p
	p.ager.p, p.ager.earlyFrom = p, s.rt.Mono()+retryAfterOutage
	p.ager.unread.Store(math.MaxInt64)
	p.source.Init(pub, loop, &p.leader, guard, d.readWorkers)

	loop.init(s.rt, &s.config, p, guard, flushes)
	if s.rt.Manual() {
		loop.onSignal = func() { s.queued.Add(p) }
	}
	*pub = publisher{id: id, dir: d.storage, config: &s.config, count: &s.count, role: role, loop: loop}
	pub.attach(log)
	p.log = localLog{
		name: p.name, dir: d, loop: loop, events: pub, count: &s.count,
		storage: log, editor: editor,
		mayRetain: p.mayRetain, readersBound: p.readersBound, onAppend: func() { s.appending.Add(p) }, settings: st,
	}
	flushes.Init(d.flusher, id, log, st.flushPolicy(), guard, loop)
	checkpoints.Init(d.checkpointer, p.name, log, guard, loop, pub)
	p.writer.init(s.rt, &p.log, s.config.MaxUnacked, &s.times)
	p.leader = leader{
		set: s, loop: loop, role: role, events: pub,
		log: &p.log, writer: &p.writer, source: &p.source, repairer: p.repairer,
	}
	p.follower = follower{
		loop: loop, role: role, events: pub, count: &s.count,
		log: &p.log, repairer: p.repairer,
		backfill: backfill{client: s.fetchClient, turn: s.backfills.NewCopy(loop, &p.dir.stalled)},
	}
	p.follower.cursor.Init(s.fetchClient, id, d.disk, &p.follower)
}

// ID returns the partition's ID.
func (p *Partition) ID() wire.PartitionID { return p.name.ID }

// Topic returns the name of its topic.
func (p *Partition) Topic() string { return p.name.Topic }

// Recovery returns what opening the log found and did. It is zero for a new log.
func (p *Partition) Recovery() storage.RecoveryReport { return p.log.storage.Recovery() }

// Dir returns the data directory that holds the log.
func (p *Partition) Dir() *storage.Dir { return p.dir.storage }

// View returns the newest snapshot of the partition.
func (p *Partition) View() *View { return p.publisher.view.Load() }

// IntactEnd returns the end of the log without any damaged tail, and the leader
// epoch of the batch before it. Elections among untrusted replicas compare them.
func (p *Partition) IntactEnd() (wire.Epoch, wire.Offset) {
	v := p.View().Log
	end := v.IntactEnd()
	return v.EpochBefore(end), end
}

// unavailable returns why the event loop refused a task.
func (p *Partition) unavailable() error {
	if err := p.View().Err; err != nil {
		return err
	}
	if err := p.loop.closing.Load(); err != nil {
		return err
	}
	return errQueueFull
}
