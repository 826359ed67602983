package checkpoint

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const stepInterval = 100 * time.Millisecond

// A Checkpointer maintains one mirror's base (see package standby) during one leader epoch of
// @mirrors. Unlike a fetcher it outlives the versions of the record, so a promotion finds its queue.
type Checkpointer struct {
	s       *host.Host
	r       *upstream.Instance // the current one
	store   standby.Store
	epoch   wire.Epoch
	stopped bool
	catalog catalog // see copies

	base    *standby.Cut // nil until it is loaded
	saving  *standby.Cut // the next base, while it is being stored
	hidden  string       // a topic of the base whose delayed records the source hides
	baseAt  time.Duration
	queue   standby.Queue
	pause   pause
	problem error // of the last attempt to advance or land
	endedIn int64 // the version of the record under which a topic's cuts last ended
	noted   int64 // the number of the last base that endedIn accounts for

	released   cut.Set // by releaseCrowding, and not in the base again
	releasedAt time.Duration

	poller  poller
	offsets offsetCopier
	bounds  boundSender
}

func start(r *upstream.Instance, store standby.Store, epoch wire.Epoch, previous *Checkpointer) *Checkpointer {
	k := &Checkpointer{s: r.Host, store: store, epoch: epoch, baseAt: r.Now().Mono}
	k.poller.k, k.offsets.k = k, k
	if previous != nil {
		k.baseAt, k.problem = previous.baseAt, previous.problem
	}
	if previous != nil && previous.r.ID == r.ID {
		k.endedIn, k.noted = previous.endedIn, previous.noted
	}
	for _, step := range []func(*task.Coro){k.step, k.poller.step, k.offsets.step} {
		k.s.Coroutines.Go(func(co *task.Coro) error {
			for ; !k.stopped; co.Sleep(stepInterval) {
				step(co)
			}
			return nil
		}, func(error) { k.stop() })
	}
	return k
}

func (k *Checkpointer) follow(r *upstream.Instance) {
	if k.r != r {
		k.r, k.bounds.dueAt = r, 0
		k.poller.reconnect()
		k.followLostTails()
	}
	if !r.Pulls() && !r.Recovers() {
		k.baseAt = k.s.Now().Mono // no newer one is due
	}
}

// Loaded reports whether k, which may be nil, has its base.
func (k *Checkpointer) Loaded() bool { return k != nil && k.base != nil }

func (k *Checkpointer) stop() {
	k.stopped = true
	k.poller.source.Close()
}

func (k *Checkpointer) step(co *task.Coro) {
	switch r := k.r; {
	case k.base == nil:
		base, err := task.Await(co, func(done func(*standby.Cut, error)) { k.store.Load(k.epoch, r.ID, done) })
		if err != nil {
			k.problem = err
			return
		}
		k.inherit(base)
	case r.Recovers():
		k.problem = recovery{k, r}.run(co)
	case r.MovesDelays: // the base stays as it has landed
	case k.endedIn == r.Version: // the reconciler's offsets replace the base's only under a later version
		k.problem = k.s.Commit(co, k.s.Submit, coord.Put{Ops: []coord.Op{r.Record.Op()}})
	case k.s.Now().Mono < k.pause.until:
	case len(k.queue.Cuts()) > 0 || k.s.Now().Mono >= k.bounds.dueAt && !k.poller.renewed:
		unknown := k.poll(co, r) // the other brokers' figures may suffice
		k.problem = cmp.Or(k.advance(co), k.releaseCrowding(co), k.sendBounds(co, r), unknown)
	}
	k.pause.begin(k.s.Now().Mono)
}

// inherit takes over the stored base. The checkpointer that stored it may have ended a topic's
// cuts, and failed before it started the next version of the record.
func (k *Checkpointer) inherit(base *standby.Cut) {
	uncovered := func(l meta.Link) bool { return base.For(l.Source, l.Topic.ID) == nil }
	if base.Number != k.noted && k.r.State == wire.MirrorRunning && slices.ContainsFunc(k.links(), uncovered) {
		k.endedIn = k.r.Version
	}
	k.setBase(base)
}

func (k *Checkpointer) setBase(base *standby.Cut) {
	k.base, k.noted, k.hidden = withoutLostTails(base, k.catalog.base, k.s.Image()), base.Number, ""
	k.copies().followBase(k.base.Topics)
	for id := range k.released.All() {
		if !k.catalog.absent.Has(id) {
			k.released = k.released.Without(id)
		}
	}
	for t := range base.Delayed() {
		if t.Hidden {
			k.hidden = cmp.Or(k.hidden, t.Name)
		}
	}
}

// A setup identifies what a checkpointer's work depends on in this cluster's metadata.
type setup struct {
	record, delayLosses int64
	links               int
	brokers             int64 // changes when one that may lack the bounds enters service
}

func (k *Checkpointer) setup() setup {
	image := k.s.Image()
	s := setup{record: k.r.Version, delayLosses: cut.Losses(image.TopicByID(coord.DelaysTopic)), links: k.copies().cache.Layout}
	for _, b := range image.Brokers() {
		if !b.Fenced {
			s.brokers += b.Epoch
		}
	}
	return s
}

func (k *Checkpointer) address(r *upstream.Instance) Address {
	return Address{r.Name, r.Version, k.epoch}
}

// advance makes the newest cut that the copy has reached the base, and then lets single topics go ahead.
// A healthy mirror is spared the second write, and a planned promotion waits for all topics anyway.
func (k *Checkpointer) advance(co *task.Coro) error {
	copies := k.copies().view
	if err := k.advanceAll(co, copies); err != nil || k.stopped {
		return err
	}
	following := k.r.State == wire.MirrorRunning || k.r.State == wire.MirrorPaused
	if k.r.Forced || following && (k.queue.Stuck() || k.poller.problem != nil) {
		if next := k.queue.AdvanceTopics(k.base, copies); next != nil {
			return k.save(co, next)
		}
	}
	return nil
}

func (k *Checkpointer) advanceAll(co *task.Coro, copies standby.Copies) error {
	reached := k.queue.Advance(copies)
	if reached == nil || k.stopped {
		return nil
	}
	ends := slices.ContainsFunc(reached.Ended, func(id wire.TopicID) bool { return k.base.Find(id) != nil })
	if err := k.save(co, k.base.Then(reached, copies)); err != nil {
		return err
	}
	if ends {
		k.endedIn = k.r.Version
	}
	k.baseAt = k.s.Now().Mono
	return nil
}

func (k *Checkpointer) save(co *task.Coro, base *standby.Cut) error {
	if k.pause.until != 0 {
		k.pause = pause{}
	}
	k.saving = base
	err := co.Wait(func(done func(error)) { k.store.Save(k.epoch, k.r.ID, k.saving, done) })
	if err != nil {
		k.stop() // a successor loads whichever is stored
		return err
	}
	k.setBase(k.saving)
	k.saving = nil
	return nil
}

// awaits reports whether a topic that the base lacks is expected in one of the next cuts.
func (k *Checkpointer) awaits(l meta.Link) bool {
	failed := k.r.FailureOf(wire.PartitionID{Topic: l.Topic.ID}) != nil
	return !failed && !k.released.Has(l.Source) && !k.catalog.lagging.Has(l.Source) && !k.poller.omitted.Has(l.Source) && !k.poller.failing() && !k.poller.staysPartial()
}
