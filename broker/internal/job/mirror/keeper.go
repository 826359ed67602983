package mirror

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

const (
	keeperStep  = 100 * time.Millisecond
	boundsEvery = time.Second
	// A topic joins the cuts once its copy lags by less than joinLag, since all others then wait for it.
	joinLag = 30 * time.Second
)

var storePartition = wire.PartitionID{Topic: coord.MirrorsTopic}

// hasKeeper also holds after the landing, while exported records may need the base's tombstones.
func hasKeeper(r record, image *coord.Image) bool {
	return r.takesCuts(image) || r.movesDelays && image.Level() >= feature.DelayCancellations
}

// takesCuts reports whether a mirror's keeper maintains a base, or lands on it.
func (r record) takesCuts(image *coord.Image) bool {
	return image.Level() >= feature.MirrorCuts && !r.FromKafka() && (!r.forks() && r.state != wire.MirrorPromoted || r.lands())
}

// lands reports whether a promotion waits for the keeper.
func (r record) lands() bool { return r.choosing || r.landing }

// keepers runs a keeper for each mirror while this broker leads @mirrors.
type keepers struct {
	s        *host
	store    standby.Store
	task     *work.Task // that calls Tick
	byName   map[string]*keeper
	busy     bool  // creating the topic or cleaning it
	retained int64 // the version of mirrorsTable for which it is clean
}

// newKeepers takes the task that calls Tick, and wakes it to repeat work.
func newKeepers(h *host, task *work.Task) *keepers {
	return &keepers{s: h, store: standby.NewStore(h.Store), task: task}
}

// find returns nil unless this broker has the mirror's checkpointer.
func (ks *keepers) find(mirror string) *keeper { return ks.byName[mirror] }

func (ks *keepers) live() (ids []wire.UUID) {
	image := ks.s.Image()
	for item := range image.Items(mirrorsTable, "") {
		if rec := readRecord(item); hasKeeper(rec, image) {
			ids = append(ids, rec.id)
		}
	}
	return ids
}

// tick starts and stops checkpointers for the mirrors of an image, which are in order.
func (ks *keepers) tick(image *coord.Image, mirrors []*instance) {
	s := ks.s
	state, next := image.Partition(storePartition), map[string]*keeper{}
	leads := state != nil && state.Leader == s.Node
	for _, r := range mirrors {
		k := ks.byName[r.Name]
		if !leads || !hasKeeper(r.record, image) {
			continue
		}
		if k == nil || k.stopped || k.epoch != state.LeaderEpoch || k.r.id != r.id {
			k = startKeeper(r, ks.store, state.LeaderEpoch, k)
		}
		k.follow(r)
		next[r.Name] = k
	}
	for _, name := range slices.Sorted(maps.Keys(ks.byName)) {
		if k := ks.byName[name]; next[name] != k {
			k.stop()
		}
	}
	ks.byName = next
	switch version := image.TableVersion(mirrorsTable); {
	case ks.busy || s.closed.Load():
	case state == nil && s.Controller() == s.Node && len(ks.live()) > 0:
		ks.busy = true
		s.goCommit(s.Submit, coord.CreateInternalTopic{ID: coord.MirrorsTopic}, func(error) { ks.busy = false })
	case leads && ks.retained != version:
		ks.busy = true
		ks.store.Retain(ks.live, s.then(func(err error) {
			if ks.busy = false; err == nil {
				ks.retained = version
			}
			ks.task.WakeAt(s.Now().Mono + tickEvery)
		}))
	}
}

// A keeper maintains one mirror's base (see package standby) during one leader epoch of
// @mirrors. Unlike a runner it outlives the versions of the record, so a promotion finds its queue.
type keeper struct {
	s       *host
	r       *instance // the current one
	store   standby.Store
	epoch   wire.Epoch
	stopped bool
	linked  linkCache

	base     *standby.Cut // nil until it is loaded
	saving   *standby.Cut // the next base, while it is being stored
	hidden   string       // a topic of the base whose delayed records the source hides
	baseAt   time.Duration
	queue    standby.Queue
	progress map[wire.PartitionID]standby.Progress // replaced by each poll
	lagging  map[wire.TopicID]bool                 // local ids
	boundsAt time.Duration
	problem  error // of the last attempt to advance or land
	endedIn  int64 // the version of the record under which a topic's cuts last ended
	noted    int64 // the number of the last base that endedIn accounts for

	taker   taker
	offsets offsetCopier
}

func startKeeper(r *instance, store standby.Store, epoch wire.Epoch, previous *keeper) *keeper {
	k := &keeper{s: r.host, store: store, epoch: epoch, baseAt: r.Now().Mono}
	k.taker.k, k.offsets.k = k, k
	if previous != nil {
		k.baseAt, k.problem = previous.baseAt, previous.problem
	}
	if previous != nil && previous.r.id == r.id {
		k.endedIn, k.noted = previous.endedIn, previous.noted
	}
	for _, step := range []func(*task.Coro){k.step, k.taker.step, k.offsets.step} {
		k.s.coroutines.Go(func(co *task.Coro) error {
			for ; !k.stopped; co.Sleep(keeperStep) {
				step(co)
			}
			return nil
		}, func(error) { k.stop() })
	}
	return k
}

func (k *keeper) follow(r *instance) {
	if k.r != r {
		k.r, k.boundsAt = r, 0
		k.taker.reconnect()
	}
	if !r.pulls() && !r.lands() {
		k.baseAt = k.s.Now().Mono // no newer one is due
	}
}

// loaded reports whether k, which may be nil, has its base.
func (k *keeper) loaded() bool { return k != nil && k.base != nil }

func (k *keeper) stop() {
	k.stopped = true
	k.taker.source.close()
}

func (k *keeper) step(co *task.Coro) {
	switch r := k.r; {
	case k.base == nil:
		base, err := task.Await(co, func(done func(*standby.Cut, error)) { k.store.Load(k.epoch, r.id, done) })
		if err != nil {
			k.problem = err
			return
		}
		k.inherit(base)
	case r.lands():
		k.problem = landing{k, r}.run(co)
	case r.movesDelays: // the base stays as it has landed
	case k.endedIn == r.version: // the manager's offsets replace the base's only under a later version
		k.problem = k.s.commit(co, k.s.Submit, coord.Put{Ops: []coord.Op{r.record.op()}})
	case len(k.queue.Cuts()) > 0 || k.s.Now().Mono >= k.boundsAt && !k.taker.renewed:
		unknown := k.poll(co, r) // the other brokers' figures may suffice
		k.problem = cmp.Or(k.advance(co), k.sendBounds(co, r), unknown)
	}
}

// inherit takes over the stored base. The keeper that stored it may have ended a topic's
// cuts, and failed before it started the next version of the record.
func (k *keeper) inherit(base *standby.Cut) {
	uncovered := func(l link) bool { return base.For(l.source, l.topic.ID) == nil }
	if base.Number != k.noted && k.r.state == wire.MirrorRunning && slices.ContainsFunc(k.links(), uncovered) {
		k.endedIn = k.r.version
	}
	k.setBase(base)
}

func (k *keeper) setBase(base *standby.Cut) {
	k.base, k.noted, k.hidden = base, base.Number, ""
	if i := slices.IndexFunc(base.Topics, func(t *standby.Topic) bool { return t.Hidden }); i >= 0 {
		k.hidden = base.Topics[i].Name
	}
}

// links returns the topics that the mirror writes. The caller must not change them.
func (k *keeper) links() []link { return k.linked.update(k.s.Image(), k.r.Name).links }

// A setup identifies what a keeper's work depends on in this cluster's metadata.
type setup struct {
	record, delayLosses int64
	links               int
	brokers             int64 // changes when one that may lack the bounds enters service
}

func (k *keeper) setup() setup {
	image := k.s.Image()
	s := setup{record: k.r.version, delayLosses: cut.Losses(image.TopicByID(coord.DelaysTopic)), links: k.linked.update(image, k.r.Name).layout}
	for _, b := range image.Brokers() {
		if !b.Fenced {
			s.brokers += b.Epoch
		}
	}
	return s
}

func (k *keeper) copies() standby.Copies {
	c := standby.Copies{Local: map[wire.TopicID]wire.TopicID{}, Progress: k.progress}
	for _, l := range k.links() {
		c.Local[l.source] = l.topic.ID
	}
	return c
}

// poll asks the leaders how far they have copied.
func (k *keeper) poll(co *task.Coro, r *instance) error {
	var leaders []wire.NodeID
	for _, l := range k.links() {
		for _, p := range l.topic.States {
			if p.Leader != wire.NoNode && !slices.Contains(leaders, p.Leader) {
				leaders = append(leaders, p.Leader)
			}
		}
	}
	progress, lagging := map[wire.PartitionID]standby.Progress{}, map[wire.TopicID]bool{}
	err := each(co, leaders, func(co *task.Coro, node wire.NodeID) error {
		data, err := askPeer(co, k.s, node, actProgress, k.order(r), nil)
		for _, b := range data {
			readProgress(b, progress, lagging)
		}
		return err
	})
	if k.progress = progress; err == nil {
		k.lagging = lagging
	}
	return err
}

func (k *keeper) order(r *instance) order {
	return order{Mirror: r.Name, Version: r.version, Epoch: k.epoch}
}

// advance makes the newest cut that the copy has reached the base.
func (k *keeper) advance(co *task.Coro) error {
	copies := k.copies()
	reached := k.queue.Advance(copies)
	if reached == nil || k.stopped {
		return nil
	}
	k.saving = k.base.Then(reached, copies.Local)
	err := co.Wait(func(done func(error)) { k.store.Save(k.epoch, k.s.Image().Level(), k.r.id, k.saving, done) })
	if err != nil {
		k.stop() // a successor loads whichever is stored
		return err
	}
	if slices.ContainsFunc(reached.Ended, func(id wire.TopicID) bool { return k.base.Find(id) != nil }) {
		k.endedIn = k.r.version
	}
	k.setBase(k.saving)
	k.saving, k.baseAt = nil, k.s.Now().Mono
	return nil
}

// awaits reports whether a topic that the base lacks is expected in one of the next cuts.
func (k *keeper) awaits(l link) bool {
	failed := k.r.failureOf(wire.PartitionID{Topic: l.topic.ID}) != nil
	return !failed && !k.lagging[l.topic.ID] && !k.taker.omitted[l.source] && !k.taker.failing()
}

// sendBounds tells each broker how far it may compact, upload and trim its replicas.
func (k *keeper) sendBounds(co *task.Coro, r *instance) error {
	if k.stopped || k.s.Now().Mono < k.boundsAt {
		return nil
	}
	k.boundsAt = k.s.Now().Mono + boundsEvery
	byNode := map[wire.NodeID][]byte{}
	var data []byte
	observed, progress := false, k.progress
	if k.taker.before != nil {
		progress = k.taker.before.Progress
	}
	for _, l := range k.links() {
		t := k.base.For(l.source, l.topic.ID)
		for n := range int32(len(l.topic.States)) {
			id := wire.PartitionID{Topic: l.topic.ID, Partition: n}
			data = data[:0]
			if t != nil {
				data = appendBound(data, id, bound{t.End(n).Start, t.End(n).Stable})
			} else if !k.awaits(l) { // any cut that it joins is queued, or later than progress
				trim, settled := k.queue.Floor(l.source, id, progress[id].Stable)
				data, observed = appendBound(data, id, bound{trim, settled}), true
			}
			for _, node := range l.topic.States[n].Replicas {
				byNode[node] = append(byNode[node], data...)
			}
		}
	}
	if observed { // a successor's base may have the topic
		if err := co.Wait(func(done func(error)) { k.store.Confirm(k.epoch, done) }); err != nil {
			return err
		}
	}
	for _, b := range k.s.Image().Brokers() {
		if !b.Fenced {
			req := cut.NewRequest(actBounds, k.order(r), byNode[b.Node])
			k.s.Net.Call(b.Node, peer.Service, req, new(wire.MirrorCutResponse), k.s.then(func(err error) {
				if err != nil && len(byNode[b.Node]) > 0 { // none are sent while the base is only renewed
					k.taker.changedAt = k.s.Now().Mono
				}
			}))
		}
	}
	return nil
}

// errNoKeeper is the status of a cut until its keeper has responded.
var errNoKeeper = errors.New("the leader of @mirrors has not reported yet")

// why says what keeps the base from advancing; "" if nothing does.
func (k *keeper) why() string {
	switch {
	case k.problem != nil && (k.r.lands() || k.taker.problem == nil):
		return k.problem.Error()
	case k.r.lands():
		return ""
	case k.taker.problem != nil:
		return k.taker.problem.Error()
	case k.s.Now().Mono-k.baseAt > failingAfter:
		return k.queue.Waiting
	}
	return ""
}

func (k *keeper) age() time.Duration {
	if k.base == nil || k.base.Time == 0 {
		return 0
	}
	return time.Duration(max(k.s.Now().Wall-k.base.TakenAt, 0)) * time.Millisecond
}

func (k *keeper) status() wire.MirrorCut {
	if k.base == nil {
		return wire.MirrorCut{Error: errNoKeeper.Error()}
	}
	c := wire.MirrorCut{Error: k.why()}
	for _, l := range k.links() {
		topic := wire.MirrorCutTopic{Name: l.topic.Name}
		if t := k.base.For(l.source, l.topic.ID); t != nil {
			topic.Time, topic.Delays, topic.Sealed = k.base.TimeOf(t), t.Delays(), t.Final() && t.Version == k.r.version
			c.Time, c.AgeMillis = k.base.Time, k.age().Milliseconds()
		} else if !k.awaits(l) {
			continue
		}
		c.Topics = append(c.Topics, topic)
	}
	return c
}

// trouble says why a forced promotion would lose more than the lag; "" if it would not.
func (k *keeper) trouble() string {
	switch stale := k.s.Now().Mono-k.baseAt > stalledAfter; {
	case stale && k.r.lands():
		return "is still landing on its cut: " + cmp.Or(k.why(), "it has much to do")
	case stale && len(k.links()) > 0:
		return "has had no new cut for over " + stalledAfter.String() + ": " + cmp.Or(k.why(), "it is copying delayed records")
	case k.offsets.problem != nil && k.s.Now().Mono-k.offsets.copiedAt > stalledAfter:
		return "cannot copy the " + k.offsets.problem.Error()
	case k.hidden != "":
		return "does not copy " + hiddenDelays(k.hidden)
	}
	return ""
}

func hiddenDelays(topic string) string {
	return "the delayed records of " + topic + ": in the source, the mirror's user needs alter-configs on that topic"
}
