package reconcile

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Config holds what a Reconciler needs. No function may block.
type Config struct {
	Coord    *coord.Coord
	Set      *repl.Set
	Dirs     []*storage.Dir // the first holds the metadata
	Work     *work.Set
	Parallel int // logs opened or closed at once per directory; 1 starts no goroutine
	Now      func() mem.Now
	Log      *slog.Logger

	// Registration describes this process. Of its directories, those missing from
	// Dirs must be marked as failed.
	Registration coord.Registration
	// DetectionTime is how long the controller may take to learn of a broken link.
	DetectionTime time.Duration
	// Settings returns the replica settings of a topic.
	Settings func(*coord.Topic) repl.Settings
	// BackfillRate, unless nil, returns a broker's repl.Set.SetBackfillRate.
	BackfillRate func(*coord.Image, wire.NodeID) int64
	// MayOpen returns an error if the broker cannot afford another log.
	MayOpen func() error
	// Opened reports the result of opening a replica; p is nil with an error.
	Opened func(topic string, id wire.PartitionID, p *repl.Partition, err error)
	// Quarantined, unless nil, is told of a removed replica whose folder is kept.
	Quarantined func(topic string, id wire.PartitionID, dir *storage.Dir)
	// DirError takes a directory out of service, or returns false if the broker
	// cannot continue after err. It may block.
	DirError func(d *storage.Dir, err error) bool
	// Fatal reports an error after which the process must end.
	Fatal func(error)
}

const (
	maxWaiters = 4096
	checkEvery = time.Second      // looks for stalled directories
	sweepEvery = 10 * time.Second // confirms deletions and retries failed opens
)

// A Reconciler owns the replicas of one broker. Its exported methods are safe
// for concurrent use.
type Reconciler struct {
	Config
	self    wire.NodeID
	task    *work.Task
	epoch   atomic.Int64 // broker epoch; 0 before registration
	applied atomic.Int64 // version of image, once roles are assigned
	places  *mem.Budget  // of waiters

	mu       sync.Mutex
	inbox    []func() // at most one per waiter, replica event or operation in flight
	failures map[wire.PartitionID]error
	notes    []string

	// The task owns the rest.
	phase        phase
	image        *coord.Image
	announced    *coord.Image                  // last passed to subscriber
	subscriber   func(old, image *coord.Image) // nil before Subscribe
	disks        work.PerDir[*disk]            // others may read the list
	added        []coord.BrokerDir             // since the start
	replicas     map[wire.PartitionID]*replica
	dirty        idSet       // to reconcile in this pass
	changing     idSet       // assigned a role that their view does not show yet
	unchecked    idSet       // may be broken
	watch        *repl.Watch // nil before the first sweep
	reporting    idSet       // may owe the controller a report
	handingOver  idSet       // of the whole cluster
	waiters      []waiter
	proposals    []proposal
	ready        func() // nil once called
	stopped      func() // ends the handover; set once the leaders have drained
	contestEnds  time.Duration
	copied       bool // it has registered a directory that is a copy
	registeredAt time.Duration
	retryAt      time.Duration
	nextSweep    time.Duration
	mover        mover
	senders      struct{ lifecycle, isr, replicas, dirs, deletions sender }
}

type idSet map[wire.PartitionID]bool

// sorted keeps the order of work independent of map iteration.
func sorted[V any](m map[wire.PartitionID]V) []wire.PartitionID {
	if len(m) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Keys(m), func(a, b wire.PartitionID) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

type waiter struct {
	index wire.Offset
	topic wire.TopicID
	done  func(error)

	handOversUntil time.Duration // it also waits for planned transfers, until then; 0: it does not
}

// New returns a Reconciler that is idle until Start.
func New(c Config) *Reconciler {
	r := &Reconciler{
		Config: c, self: c.Registration.Node, places: mem.NewBudget(maxWaiters),
		failures: map[wire.PartitionID]error{}, replicas: map[wire.PartitionID]*replica{},
		dirty: idSet{}, changing: idSet{}, reporting: idSet{}, unchecked: idSet{}, handingOver: idSet{},
	}
	r.applied.Store(-1)
	r.initMover()
	r.task = c.Work.NewQueue("reconcile", 1, 1).NewTask(r.pass)
	for _, d := range c.Dirs {
		r.addDisk(d)
	}
	return r
}

// Start sorts the folders found on disk, which blocks, and then opens the
// replicas. The metadata must be current, since folders that it does not name
// become orphans. ready is called once the broker can serve.
func (r *Reconciler) Start(ready func()) error {
	image := r.Coord.Image()
	for _, d := range r.disks.Values() {
		if err := r.sortFound(d, image); err != nil && !r.DirError(d.dir, err) {
			return err
		}
	}
	r.post(func() {
		r.phase, r.ready = recovering, ready
		r.advance(image) // so that a replica removed from now on is seen to go
	})
	return nil
}

// Subscribe has the task call f after each metadata change, and first with a nil old.
func (r *Reconciler) Subscribe(f func(old, image *coord.Image)) {
	r.post(func() { r.subscriber = f })
}

// Wake schedules a pass. Call it for each new image.
func (r *Reconciler) Wake() { r.task.Wake() }

// Epoch returns the broker epoch, or 0 while the broker is not registered.
func (r *Reconciler) Epoch() int64 { return r.epoch.Load() }

// Applied returns the newest metadata index that the replicas' roles reflect,
// or -1 before they have any.
func (r *Reconciler) Applied() wire.Offset { return wire.Offset(r.applied.Load()) }

// Await calls done once metadata entry index is applied and no work remains for
// topic, which may be 0. The error tells of the topic's failed replicas.
func (r *Reconciler) Await(index wire.Offset, topic wire.TopicID, done func(error)) {
	r.await(waiter{index: index, topic: topic, done: done})
}

// AwaitHandOvers is Await for a command that may have begun planned transfers of
// leadership. It also waits for the end of those under way, or fails with TIMEOUT.
func (r *Reconciler) AwaitHandOvers(index wire.Offset, topic wire.TopicID, done func(error)) {
	r.await(waiter{index, topic, done, r.Now().Mono + MaxDrain})
}

func (r *Reconciler) await(w waiter) {
	if !r.places.TryTake(1) {
		w.done(wire.Errorf(wire.CodeTimeout, "too many requests are waiting for this broker to apply metadata"))
		return
	}
	r.post(func() { r.waiters = append(r.waiters, w) })
}

// Failure returns why a replica of this broker is not open, or nil.
func (r *Reconciler) Failure(id wire.PartitionID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failures[id]
}

func (r *Reconciler) setFailure(id wire.PartitionID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		delete(r.failures, id)
	} else {
		r.failures[id] = wire.Errorf(wire.CodeOffline, "%v", err)
	}
}

// Notes returns what Start found and did, one line each.
func (r *Reconciler) Notes() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.notes)
}

func (r *Reconciler) note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

// post runs f at the start of the next pass.
func (r *Reconciler) post(f func()) {
	r.mu.Lock()
	r.inbox = append(r.inbox, f)
	r.mu.Unlock()
	r.task.Wake()
}

func (r *Reconciler) pass() {
	r.mu.Lock()
	inbox := r.inbox
	r.inbox = nil
	r.mu.Unlock()
	for _, f := range inbox {
		f()
	}
	if r.phase == idle {
		return
	}
	r.advance(r.Coord.Image())
	r.checkIncarnation()
	r.sweep()
	for _, id := range sorted(r.dirty) {
		r.reconcile(id)
	}
	clear(r.dirty)
	for _, d := range r.disks.Values() {
		r.startBatch(d)
	}
	r.confirmRoles()
	if r.assigns() {
		r.applied.Store(int64(r.image.Version()))
		r.report()
		r.advanceMove()
	}
	r.advancePhase()
	if r.subscriber != nil && r.announced != r.image {
		r.subscriber(r.announced, r.image)
		r.announced = r.image
	}
	r.releaseWaiters()
	r.task.WakeAt(r.nextPass())
}

// advance marks the local replicas that differ in image.
func (r *Reconciler) advance(image *coord.Image) {
	if image == r.image {
		return
	}
	if r.BackfillRate != nil { // the subscriber would set it only after the first fetches
		r.Set.SetBackfillRate(r.BackfillRate(image, r.self))
	}
	for c := range image.Changes(r.image) {
		delete(r.handingOver, c.ID)
		if c.New != nil && c.New.HandingOver() {
			r.handingOver[c.ID] = true
		}
		if r.replicas[c.ID] == nil && c.New != nil && c.New.HasReplica(r.self) {
			r.replicas[c.ID] = &replica{id: c.ID, topic: c.Topic}
		}
		if r.replicas[c.ID] != nil {
			r.dirty[c.ID] = true
		}
	}
	if r.image != nil && r.image.Level() != image.Level() { // assignments depend on it
		for id, rep := range r.replicas {
			r.dirty[id], rep.reassign = true, true
		}
	}
	r.image = image
}

func (r *Reconciler) releaseWaiters() {
	if len(r.waiters) == 0 {
		return
	}
	busy := map[wire.TopicID]bool{}
	for id := range r.changing {
		busy[id.Topic] = true
	}
	for _, d := range r.disks.Values() {
		for _, j := range d.batch {
			busy[j.id.Topic] = true
		}
		for id := range d.deferred {
			busy[id.Topic] = true
		}
	}
	r.waiters = slices.DeleteFunc(r.waiters, func(w waiter) bool {
		if w.index > r.image.Version() || busy[w.topic] {
			return false
		}
		err := r.topicFailure(w.topic)
		if w.handOversUntil != 0 && len(r.handingOver) > 0 {
			if r.Now().Mono < w.handOversUntil {
				return false
			}
			err = wire.Errorf(wire.CodeTimeout, "a transfer of leadership still waits for followers to catch up")
		}
		r.places.Give(1)
		w.done(err)
		return true
	})
}

// topicFailure sums up the failed replicas of a topic that have no other copy.
func (r *Reconciler) topicFailure(topic wire.TopicID) error {
	t := r.image.TopicByID(topic)
	if t == nil {
		for _, d := range r.disks.Values() {
			if err := d.undeleted[topic]; err != nil {
				return wire.Errorf(wire.CodeOffline, "the topic is deleted; its files are still there, to be removed at the next start: %v", err)
			}
		}
		return nil
	}
	var failed []*replica
	for n, p := range t.States {
		if rep := r.replicas[wire.PartitionID{Topic: topic, Partition: int32(n)}]; rep != nil && rep.err != nil && len(p.Replicas) == 1 {
			failed = append(failed, rep)
		}
	}
	if len(failed) == 0 {
		return nil
	}
	err := wire.Errorf(wire.CodeOffline, "%s/%d: %v", t.Name, failed[0].id.Partition, failed[0].err)
	if len(failed) > 1 {
		err = wire.Errorf(wire.CodeOffline, "%d of %d partitions cannot be served; the first: %v", len(failed), len(t.States), err)
	}
	return err
}
