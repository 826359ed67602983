package coord

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/coord/internal/raftstore"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// ErrFailed says that the metadata log can no longer be made durable. It is
// final: the process must end, and should not be started again before someone
// has looked at the disk.
var ErrFailed = errors.New("the metadata log has failed")

// Options say how a Coord works. Node, NewTopicID, Dirs and Clock must be given.
type Options struct {
	Node wire.NodeID
	// NewTopicID returns a random number; bits and values an id cannot have are
	// dealt with here.
	NewTopicID func() wire.TopicID
	// Dirs returns the data directories that take new partitions, healthy ones
	// only. It is called in turns that create partitions.
	Dirs func() []DirSpace
	// IgnoresCase says that the file system of a data directory takes two names that differ only
	// in case for the same. While this node is the controller, it refuses such pairs of topics.
	IgnoresCase bool
	// Clock is read by Run only.
	Clock *mem.Clock
	// ClockSettled, if not nil, reports whether peers have had the chance to correct the
	// time. Until then, entries leave Written as it is.
	ClockSettled func() bool

	// Cluster says how to reach the other nodes that keep the metadata; nil:
	// there are none.
	Cluster *Cluster

	// Random returns random numbers, by which producer ids skip ahead whenever a
	// node becomes the controller. Without it, metadata that is restored from a
	// backup issues ids again that producers still use.
	Random func() uint64
	// Level is the feature level of a cluster that this node founds; 0: MaxLevel.
	Level Level
	// OnImage, if not nil, is told of each new image by the loop, and by Open,
	// before the commands in it are answered. It must not block.
	OnImage func(old, new *Image)
	// Authorize, if not nil, is the controller's check of a command submitted
	// with As. The image is valid only during the call.
	Authorize func(i *Image, principal string, cmd Command) error
	// EvacuationDelay is how long the caller has to Reassign the replicas of a broker that is
	// being decommissioned. The controller then places the rest, by their number alone.
	EvacuationDelay time.Duration

	Queue         int          // commands of one priority waiting at most; 0: 1024
	SnapshotEvery int          // entries after which a snapshot is taken; 0: by their size alone
	Log           *slog.Logger // nil: none
}

// A Coord owns the metadata: it decides commands one after the other and keeps
// the metadata log, whose entries Raft commits.
//
// Image, Submit and NextProducer may be called from anywhere. The fields in
// loop belong to the goroutine inside Run; a simulator takes its place by
// calling Turn.
type Coord struct {
	o      Options
	queues [priorities]queue
	ticks  atomic.Int64
	pulls  atomic.Int64          // of observers, not answered yet
	image  atomic.Pointer[Image] // committed; the loop stores, anyone loads
	stops  atomic.Bool           // the queues are closed

	doubtTicks int          // see raft.Config
	written    func() int64 // see Written
	remote     remote

	loop struct {
		log    journal
		driver *raft.Driver
		now    mem.Now
		own    *ownEntry // proposed here, outcome not known; nil: none
		next   *draft    // applied, not published yet; nil: nothing is
		lost   []answer  // of an entry of which nobody knows what becomes of it

		forwarded []*forwarded
		held      []heldPull
		puller    puller
		upkeep    upkeep
		snapshot  *snapshotJob  // the latest
		spawn     func(func())  // starts a goroutine; nil outside Run
		resignAt  time.Duration // before which a full disk causes no further resignation
		leaves    bool          // leadership was offered to others
		block     producerBlock // ids to give out
		err       error         // final
	}
}

// An ownEntry is an entry that this node proposed. There is one at a time, so
// each is handled against the newest state; what comes meanwhile shares the
// next.
type ownEntry struct {
	value   []byte
	draft   *draft // the image with it
	answers []answer
	block   producerBlock
}

// A journal keeps the metadata log; see package raftstore.
type journal interface {
	raft.Store
	// SetNow tells the time of what is done next.
	SetNow(now mem.Now)
	// Reserve returns DISK_FULL if there is no room for an entry of n bytes.
	Reserve(n int) error
	// LastShortage returns why there was no room the last time, nil if there was.
	LastShortage() error
	Close() (storage.CleanEnd, error)
}

// A task is a command with the one who waits for its answer.
type task struct {
	cmd  Command
	done func(Result, error)
	here bool // not to be handed on

	waited  bool          // in the confirmer
	unheard []wire.NodeID // see env
}

// An answer is a task's outcome that is not told yet.
type answer struct {
	done   func(Result, error)
	result Result
	err    error
}

// Open opens the metadata log in the first data directory, or makes it if that
// is empty. A node alone replays it and begins a new term; when Open returns all
// that Image shows is durable. One of several shows what its newest snapshot
// says, until a leader has told it what is committed. The error wraps ErrDamaged
// if metadata was lost. A turn before Run is made by calling Turn until it has
// nothing to do.
func Open(dir *storage.Dir, o Options, now mem.Now) (*Coord, error) {
	o = o.filled()
	self := raft.Peer{ID: raft.NodeID(o.Node), Incarnation: raft.UUID(dir.ID())}
	m, err := raftstore.Open(dir, self, o.Cluster == nil, o.Log, now)
	if err != nil {
		return nil, err
	}
	m.ClockSettled = o.ClockSettled
	c := newCoord(levelGuard{m}, o)
	c.doubtTicks = doubtTicks(dir)
	c.written = m.Written
	for _, step := range []func() error{
		func() error { return c.bootstrap(m, self) },
		func() error { return c.foundLevel(m) },
		func() error { return c.drive(self, raft.UUID(dir.Cluster()), now) },
		func() error { return c.lead(self, now) },
		m.Checkpoint,
	} {
		if err := step(); err != nil {
			return nil, m.Abort(err)
		}
	}
	return c, nil
}

func (o Options) filled() Options {
	if o.Queue == 0 {
		o.Queue = 1024
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}

func newCoord(log journal, o Options) *Coord {
	c := &Coord{o: o}
	for n := range c.queues {
		c.queues[n].inbox = mem.NewQueue[task](o.Queue)
	}
	c.remote.space = map[wire.NodeID][]DirSpace{}
	c.remote.confirmer.beats = map[wire.NodeID]uint64{}
	c.image.Store(emptyImage)
	c.loop.log = log
	return c
}

// Image returns the newest durable metadata.
func (c *Coord) Image() *Image { return c.image.Load() }

// Submit asks for a command. done is called exactly once, when the outcome is
// durable and Image shows it: by the goroutine inside Run or Turn, or before
// Submit returns if the command is refused. It must not block. Beside the
// command's own errors there are
//
//	BUSY           too many commands wait
//	DISK_FULL      the metadata log has no room
//	SHUTTING_DOWN  the Coord stops
//	OFFLINE        the metadata log failed before the command was appended
//	STORAGE_ERROR  it failed after that: the command may yet have taken effect
//	NOT_LEADER     no node leads the metadata at the moment
//	TIMEOUT        leadership was lost, or a node does not answer: it may yet
//	               take effect
func (c *Coord) Submit(cmd Command, done func(Result, error)) {
	c.push(task{cmd: cmd, done: done})
}

// NextProducer gives out a producer id that nobody was or will be given. done
// is called as by Submit.
func (c *Coord) NextProducer(done func(wire.ProducerID, error)) {
	c.push(task{cmd: nextProducer{}, done: func(r Result, err error) { done(r.First, err) }})
}

func (c *Coord) push(t task) {
	inbox := c.queues[priority(t.cmd)].inbox
	ok, mine := inbox.Push(t)
	if mine {
		inbox.Hand()
	}
	if ok {
		c.loop.driver.Wake()
		return
	}
	if c.stops.Load() {
		t.done(Result{}, wire.Errorf(wire.CodeShuttingDown, "the node no longer accepts metadata changes"))
		return
	}
	t.done(Result{}, &wire.Error{Code: wire.CodeBusy, Message: "too many pending metadata changes", RetryAfter: 100 * time.Millisecond, Limit: wire.LimitMetadata})
}

// stop makes every later Submit fail.
func (c *Coord) stop() {
	c.stops.Store(true)
	for n := range c.queues {
		c.queues[n].inbox.Close()
	}
	c.loop.driver.Wake()
}

// Turn takes one step: it handles the commands that wait and proposes what they
// change as one entry, if no other one is under way, and turns Raft once, which
// makes entries durable, commits and applies them. It returns whether there was
// anything to do. The error wraps ErrFailed.
func (c *Coord) Turn(now mem.Now) (worked bool, err error) {
	if c.loop.err != nil {
		return false, c.loop.err
	}
	c.loop.now = now
	c.loop.log.SetNow(now)
	posted := c.runPosted(false)
	c.remote.confirmer.release(&c.queues[adminPriority], c.Image(), now.Mono)
	handled := c.handle(now)
	worked, err = c.loop.driver.Turn()
	if err == nil {
		err = c.loop.err
	}
	if err != nil {
		return true, c.fail(err)
	}
	c.publish()
	c.tellLost(wire.CodeTimeout, "the controller changed; the change may still take effect")
	c.report()
	c.answerForwarded(false)
	c.servePulls()
	c.maybePull()
	return worked || handled || posted, nil
}

// resignEvery keeps voters whose disks are all full from passing the role around at full speed.
const resignEvery = 2 * time.Second

// maxEntry is the size in bytes at which an entry takes no further change. The
// largest change, the fencing of a full broker, comes on top of it.
const maxEntry = 512 << 10

// handle decides the commands that wait, as many as one entry holds. They wait
// for the entries before: until those are applied the newest state is not known.
func (c *Coord) handle(now mem.Now) (worked bool) {
	if c.loop.own != nil {
		return false
	}
	s := c.loop.driver.Status()
	if !s.Leads {
		c.loop.upkeep = upkeep{}
		return c.forwardAll(s)
	}
	if s.Applied < s.Last || s.Successor != (raft.Peer{}) {
		return false
	}
	p := proposal{image: c.Image(), block: c.loop.block}
	e := env{now: now, node: c.o.Node, members: s.Members, suspects: c.reportedSuspects(),
		term: s.Term, random: c.o.Random, space: c.reportedSpace, newTopicID: c.o.NewTopicID, authorize: c.o.Authorize,
		evacuationDelay: c.o.EvacuationDelay, ignoresCase: c.o.IgnoresCase}
	tend := c.loop.upkeep.due(p.image, now.Mono) && len(c.queues[brokerPriority].waiting()) == 0 && !c.stops.Load()
	if tend {
		if c.maybeChangeVoters(e) {
			return true
		}
		p.add(e, task{cmd: &c.loop.upkeep, done: func(Result, error) {}})
	}
	c.fill(&p, e)
	if len(p.answers) == 0 {
		return false
	}
	if p.draft == nil {
		c.loop.block = p.block
		if tend {
			p.answers = p.answers[1:]
		}
		c.tellUnwritten(p.answers, s.Members)
		return true
	}
	value := joinEntry(p.count, p.changes)
	if err := c.loop.log.Reserve(len(value)); err != nil {
		refuse(p.answers, wire.CodeDiskFull, fmt.Sprintf("no disk space for the metadata log: %v", err))
		if len(s.Members.Voters) > 1 && now.Mono >= c.loop.resignAt {
			c.loop.resignAt = now.Mono + resignEvery
			c.Resign() // or no failover could be recorded
		}
		return true
	}
	c.loop.own = &ownEntry{value, p.draft, p.answers, p.block}
	c.loop.driver.Propose(value, c.settled)
	return true
}

// fill adds waiting commands to p, by priority.
func (c *Coord) fill(p *proposal, e env) {
	for n := range c.queues {
		q := &c.queues[n]
		if n == adminPriority && p.draft != nil && p.urgent {
			return // a failover does not wait for statfs or placement
		}
		for tasks := len(q.waiting()); tasks > 0 && len(p.changes) < maxEntry; tasks-- {
			t := q.pop()
			if t.cmd == Command(Barrier{}) {
				c.confirm(t)
				continue
			}
			if e.dirs == nil && createsPartitions(t.cmd) {
				e.dirs = append([]DirSpace{}, c.o.Dirs()...)
			}
			e.unconfirmed, e.unheard = !t.waited && c.o.Cluster != nil, t.unheard
			p.add(e, t)
			if f, last := &c.remote.confirmer, len(p.answers)-1; p.answers[last].err == errUnconfirmed && len(f.held) < c.o.Queue {
				p.answers = p.answers[:last]
				f.hold(t, e.now.Mono)
			}
			p.urgent = p.urgent || n == brokerPriority
		}
	}
}

// tellUnwritten gives answers that no entry backs. It first confirms that this node
// still leads: a deposed controller would refuse, or find nothing to do, by an old
// image. Producer ids come from a committed block and need not wait.
func (c *Coord) tellUnwritten(answers []answer, m raft.Members) {
	alone := len(m.Voters)+len(m.Outgoing) == 1
	if alone || !slices.ContainsFunc(answers, func(a answer) bool { return a.result.Count == 0 }) {
		tell(answers)
		return
	}
	c.confirm(task{done: func(_ Result, err error) {
		if err != nil {
			refuse(answers, wire.CodeNotLeader, "the controller may have changed")
			return
		}
		tell(answers)
	}})
}

// confirm answers a Barrier after a round of heartbeats, without writing.
func (c *Coord) confirm(t task) {
	c.loop.driver.Read(func(_ raft.Index, err error) {
		if err != nil {
			t.done(Result{}, wire.Errorf(wire.CodeNotLeader, "node %d cannot confirm that it is the controller: %v", c.o.Node, err))
			return
		}
		c.publish()
		t.done(Result{Offset: c.Image().version}, nil)
	})
}

// maybeChangeVoters starts the change of Raft's membership that is due. A
// controller that is to lose its vote hands over first, which avoids an election
// timeout.
func (c *Coord) maybeChangeVoters(e env) bool {
	voters := (&decision{env: e, image: c.Image()}).voterChange()
	if voters == nil || c.o.Cluster == nil {
		return false
	}
	c.loop.upkeep.last = e.now.Mono
	ignore := func(raft.Index, error) {} // the next pass tries again
	successor := slices.IndexFunc(voters, func(p raft.Peer) bool {
		return slices.Contains(e.members.Voters, p) && c.Image().Broker(wire.NodeID(p.ID)).Active()
	})
	if !slices.Contains(nodesOf(voters), c.o.Node) && successor >= 0 {
		c.loop.upkeep.last += 2 * time.Second // commands wait during a handover, which may fail
		c.loop.driver.Transfer(voters[successor], ignore)
	} else {
		c.o.Log.Info("changing the metadata voters", "from", nodesOf(e.members.Voters), "to", nodesOf(voters))
		c.loop.driver.Change(voters, nil, ignore)
	}
	return true
}

// forwardAll sends the waiting commands to the controller, if there is one.
func (c *Coord) forwardAll(s raft.Status) (worked bool) {
	for n := range c.queues {
		q := &c.queues[n]
		for tasks := len(q.waiting()); tasks > 0 && q.forwarded < c.o.Queue; tasks-- {
			if t := q.pop(); t.here || s.Leader == (raft.Peer{}) {
				t.done(Result{}, notLeading(s))
			} else {
				c.forward(s, q, t)
			}
			worked = true
		}
	}
	return worked
}

func notLeading(s raft.Status) error {
	if s.Leader == (raft.Peer{}) {
		return wire.Errorf(wire.CodeNotLeader, "no controller is elected")
	}
	return wire.Errorf(wire.CodeNotLeader, "node %d is the controller", s.Leader.ID)
}

// settled is told what became of the entry proposed here.
func (c *Coord) settled(_ raft.Index, err error) {
	own := c.loop.own
	c.loop.own = nil
	if err == nil {
		c.publish()
		c.loop.block = own.block
		tell(own.answers)
		return
	}
	c.loop.block = producerBlock{}
	if errors.Is(err, raft.ErrIndefinite) {
		c.loop.lost = own.answers
		return
	}
	refuse(own.answers, wire.CodeNotLeader, fmt.Sprintf("the change was not made: %v", err))
}

// tellLost answers those of whose entry nobody knows.
func (c *Coord) tellLost(code wire.Code, why string) {
	answers := c.loop.lost
	c.loop.lost = nil
	refuse(answers, code, why)
}

// fail ends the Coord: after a failed write or fsync nothing may be believed
// that was not durable before.
func (c *Coord) fail(err error) error {
	c.loop.err = fmt.Errorf("%w: %w", ErrFailed, err)
	c.loop.driver.Close()
	c.closeRemote()
	c.tellLost(wire.CodeStorageError, "the metadata log failed while the change was written")
	c.stop()
	c.refuseTasks(wire.CodeOffline, "the metadata log has failed")
	return c.loop.err
}

// refuseTasks answers all that still waits. The inbox is closed.
func (c *Coord) refuseTasks(code wire.Code, why string) {
	c.remote.confirmer.release(&c.queues[adminPriority], c.Image(), c.loop.now.Mono+confirmTimeout)
	for n := range c.queues {
		for q := &c.queues[n]; len(q.waiting()) > 0; {
			q.pop().done(Result{}, wire.Errorf(code, "%s", why))
		}
	}
}

// Close closes the metadata log and returns its end for the clean mark of its
// data directory. Run has returned, or never ran, and no Turn follows. What was
// proposed is committed and answered, if it can be; what only waits is refused.
func (c *Coord) Close() (storage.CleanEnd, error) {
	c.stop()
	c.refuseTasks(wire.CodeShuttingDown, "the node is shutting down")
	for worked := true; worked && c.loop.own != nil; {
		worked, _ = c.Turn(c.loop.now) // an error stays in loop.err
	}
	c.loop.driver.Close()
	c.closeRemote()
	c.tellLost(wire.CodeTimeout, "the node stopped; the change may yet take effect")
	end, err := c.loop.log.Close()
	if c.loop.err != nil {
		return storage.CleanEnd{}, errors.Join(c.loop.err, err)
	}
	return end, err
}

func tell(as []answer) {
	for _, a := range as {
		a.done(a.result, a.err)
	}
}

func refuse(as []answer, code wire.Code, why string) {
	for _, a := range as {
		a.done(Result{}, wire.Errorf(code, "%s", why))
	}
}
