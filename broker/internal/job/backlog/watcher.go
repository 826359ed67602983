package backlog

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	limitedRound = 250 * time.Millisecond // between the rounds of a topic with backlog.bytes
	plainRound   = time.Second
	askTimeout   = 2 * time.Second
	// roundsPerWake has a second round, which reports the sizes that follow from the offsets of the first.
	roundsPerWake = 2
)

var errNoResponse = wire.Errorf(wire.CodeTimeout, "no response")

// A watcher follows the named groups of one topic.
type watcher struct {
	s  *Service
	id wire.TopicID

	running, woken atomic.Bool
	status         atomic.Pointer[status] // of the last round; nil if this broker has no replica

	mu              sync.Mutex
	gate            gate
	slowed, refused int64                 // batches
	expiredRemote   map[int32]wire.Offset // by partition, the end of the last object that was due for deletion

	// These belong to run.
	groups []*group
	growth growth
	timer  mem.Timer // wakes it when its rates of growth change
}

// A replica is a local partition during one round.
type replica struct {
	*repl.Partition
	n       int32
	view    *repl.View  // as the round began
	expired wire.Offset // where retention alone would then have started the log
}

// wake asks for roundsPerWake more rounds. w may be nil.
func (w *watcher) wake() {
	if w != nil && !w.woken.Load() && !w.woken.Swap(true) && !w.running.Swap(true) {
		w.s.loops().Go(w.run, func(error) {})
	}
}

func (w *watcher) run(co *task.Coro) error {
	for left := 0; w.s.watcher(w.id) == w; left-- {
		if w.woken.Swap(false) {
			left = roundsPerWake
		} else if left <= 0 {
			if at, due := w.growth.nextChange(); due {
				w.s.Work.Wheel().Set(&w.timer, at)
			}
			if w.running.Store(false); !w.woken.Load() || w.running.Swap(true) {
				return nil
			}
		}
		pause := limitedRound
		image := w.s.Node.Image()
		if t := image.TopicByID(w.id); watched(t) {
			co.Try(func() error { // it logs a panic, and the next round may succeed
				w.round(co, t, image.Version())
				return nil
			})
			if t.Config.BacklogBytes == 0 {
				pause = plainRound
			}
		}
		co.Sleep(pause)
	}
	return nil
}

func (w *watcher) round(co *task.Coro, t *coord.Topic, version wire.Offset) {
	now := w.s.Node.Now()
	replicas := w.replicas(t, now)
	if len(replicas) == 0 {
		w.groups, w.growth = nil, growth{}
		w.setReading(reading{}, 0)
		w.status.Store(nil)
		return
	}
	w.follow(t, now.Mono)
	led := slices.DeleteFunc(slices.Clone(replicas), func(r replica) bool { return !r.view.Leading })
	w.measure(co, led, t.Config.BacklogBytes)

	// A confirmation costs the coordinator a write.
	deletable := slices.DeleteFunc(slices.Clone(led), func(r replica) bool { return !w.mayDelete(t, r, now) })
	if len(deletable) == 0 {
		version = 0
	}
	lowSpace := slices.ContainsFunc(replicas, func(r replica) bool { return w.s.Data.Admission.DiskNearlyFull(r.Dir()) })
	task.Each(co, len(w.groups), w.groups, func(co *task.Coro, g *group) error {
		w.ask(co, g, peer.BacklogRequest{Sizes: g.report(led), Confirm: version, LowSpace: lowSpace && !g.named})
		return nil
	})
	w.followQueues(co, t, led, now)
	released := w.retain(t, deletable)

	w.mu.Lock()
	admitted := w.gate.admitted
	w.mu.Unlock()
	w.measure(co, led, t.Config.BacklogBytes)
	reading := read(t, w.groups, led)
	w.setReading(reading, admitted)
	w.status.Store(w.describe(t, replicas, released, now.Mono))

	for _, r := range deletable {
		w.s.Node.Set().Notify(r.Partition) // for tiered storage
	}
	for _, r := range led {
		w.s.watch.AddAt(r.Partition, r.view.Log.NextAge(now, t.Config.RetentionAge))
	}
	// Nothing announces that space runs out, or that a queue is no longer strict. A report of low space expires.
	unsettled := func(g *group) bool { return g.err != nil || !g.named && (g.held > 0 || lowSpace) }
	if reading.partial || len(deletable) > 0 || slices.ContainsFunc(w.groups, unsettled) {
		w.wake()
	}
}

func (w *watcher) forgetExpired() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(w.expiredRemote)) {
		delete(w.expiredRemote, n)
		if p := w.s.Node.Set().Replica(wire.PartitionID{Topic: w.id, Partition: n}); p != nil {
			w.s.Node.Set().Notify(p)
		}
	}
}

func (w *watcher) setReading(r reading, measured int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gate.reading, w.gate.measured = r, measured
}

// replicas returns the topic's partitions that are online here.
func (w *watcher) replicas(t *coord.Topic, now mem.Now) (all []replica) {
	for n := range int32(len(t.States)) {
		p := w.s.Node.Set().Replica(wire.PartitionID{Topic: t.ID, Partition: n})
		if p == nil {
			continue
		}
		r := replica{Partition: p, n: n, view: w.s.Data.View(p)}
		if r.view.Err != nil {
			continue
		}
		if t.Config.Tiered {
			w.mu.Lock()
			r.expired = w.expiredRemote[n]
			w.mu.Unlock()
		} else {
			r.expired = expiredBelow(t, r.view, r.view.Stable, now)
		}
		all = append(all, r)
	}
	return all
}

func expiredBelow(t *coord.Topic, v *repl.View, bound wire.Offset, now mem.Now) wire.Offset {
	o := t.Config.Storage()
	return v.Log.Expired(now, bound, o.RetentionBytes, o.RetentionAge)
}

// follow adapts w.groups to the topic's groups and partitions.
func (w *watcher) follow(t *coord.Topic, now time.Duration) {
	var groups []*group
	named := t.BacklogGroups()
	queues := slices.DeleteFunc(t.Queues(), func(name string) bool { return slices.Contains(named, name) })
	for n, name := range slices.Concat(named, queues) {
		g := &group{groupStatus: groupStatus{name: name, heardAt: now}}
		if i := slices.IndexFunc(w.groups, func(g *group) bool { return g.name == name }); i >= 0 {
			g = w.groups[i]
		}
		g.named = n < len(named)
		for len(g.partitions) < len(t.States) {
			g.partitions = append(g.partitions, position{})
		}
		groups = append(groups, g)
	}
	w.groups = groups
}

// position returns the lowest offset that a group needs in partition n.
func (w *watcher) position(n int32) wire.Offset { return lowestOffset(w.groups, n) }

func lowestOffset(groups []*group, n int32) wire.Offset {
	lowest := wire.Offset(math.MaxInt64)
	for _, g := range groups {
		if g.partitions[n].waived || g.partitions[n].offset == 0 && mem.Mutant("retention ignores a group without an offset") {
			continue
		}
		lowest = min(lowest, g.partitions[n].offset)
	}
	return lowest
}

// mayDelete reports whether the last known offsets would let retention delete from r.
func (w *watcher) mayDelete(t *coord.Topic, r replica, now mem.Now) bool {
	switch {
	case r.expired <= r.view.Start || r.view.Epoch != t.States[r.n].LeaderEpoch:
		return false
	case t.Config.Tiered:
		return r.expired <= w.position(r.n)
	}
	return expiredBelow(t, r.view, min(r.expired, w.position(r.n), r.Unread()), now) > r.view.Start
}

// retain lets retention delete what all groups are confirmed to have committed. It returns the
// replicas' expired offsets for tiered storage.
func (w *watcher) retain(t *coord.Topic, replicas []replica) (released map[int32]wire.Offset) {
	current := w.s.Node.Image().TopicByID(t.ID)
	if !watched(current) || current.Config != t.Config {
		return nil
	}
	released = map[int32]wire.Offset{}
	for _, r := range replicas {
		if slices.ContainsFunc(w.groups, func(g *group) bool { return !g.confirmed && !g.partitions[r.n].waived }) {
			continue
		}
		if t.Config.Tiered {
			released[r.n] = r.expired
		} else {
			r.Retain(r.view.Epoch, min(r.expired, w.position(r.n)))
		}
	}
	return released
}

// ask exchanges the backlog of g with its coordinator.
func (w *watcher) ask(co *task.Coro, g *group, req peer.BacklogRequest) {
	n := w.s.Node
	req.Group, req.Topic, req.Node = g.name, w.id, n.ID()
	resp, err := w.s.exchange(co, req)
	if g.err == nil { // it may have rested
		g.heardAt = max(g.heardAt, n.Now().Mono-askTimeout)
	}
	g.err, g.confirmed, g.lowSpace = err, false, nil
	if err == nil {
		g.apply(resp, n.Now().Mono)
	}
}

func (s *Service) exchange(co *task.Coro, req peer.BacklogRequest) (*peer.BacklogResponse, error) {
	n := s.Node
	return task.AwaitWithin(co, askTimeout, errNoResponse, func(done func(*peer.BacklogResponse, error)) {
		coordinators.Locator{Node: n}.Find(wire.GroupCoordinator, req.Group, func(to wire.NodeID, _ int32, err error) {
			if err != nil {
				done(nil, err)
				return
			}
			resp := new(peer.BacklogResponse)
			n.Net().Call(to, peernet.Service, &req, resp, func(err error) { done(resp, err) })
		})
	})
}
