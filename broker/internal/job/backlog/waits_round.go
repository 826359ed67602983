package backlog

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// waitRound lets questions collect, since each costs every shard of the coordinator a write.
	waitRound = 5 * time.Second
	// maxAsked bounds the partitions of a request, for each of which a shard looks at the topic's groups.
	maxAsked = 512
)

// rounds is what a round knows of the one before.
type rounds struct {
	cursor    *changes.Cursor
	lowDirs   []*storage.Dir        // at disk-warn
	overQuota map[wire.TopicID]bool // of the topics with waits
}

func (w *Waits) run(co *task.Coro) error {
	for !w.stopIfIdle() {
		co.Sleep(waitRound)
		co.Try(func() error { // it logs a panic, and the next round may succeed
			w.round(co)
			return nil
		})
	}
	return nil
}

func (w *Waits) round(co *task.Coro) {
	changed := w.rounds.cursor.Await(co)
	if changed.All || slices.Contains(changed.IDs, coord.GroupsTopic) { // a new coordinator does not know who waits
		changed.IDs = w.topics()
	}
	w.recheck(changed.IDs, false)
	image := w.Node.Image()
	w.followSpace(image)

	var questions []check
	cramped := map[wire.NodeID][]check{} // by leader
	now := w.Node.Now().Mono
	for _, c := range w.takeDue(now) {
		id := c.replica.ID()
		switch t := image.TopicByID(id.Topic); {
		case !w.applies(c.wait, c.below, t):
			w.end(c.wait)
		case c.granted:
		case w.lacksSpace(c.wait, t):
			leader := t.States[id.Partition].Leader
			cramped[leader] = append(cramped[leader], c)
		case c.expiry == segments && (t.Config.Tiered || !c.replica.View().Leading): // it waits only to watch its disk
		case restoring(t) || restoring(image.TopicByID(coord.GroupsTopic)): // the groups come last
			w.repeat(c, nil, now)
		default:
			questions = append(questions, c)
		}
	}
	for _, leader := range slices.Sorted(maps.Keys(cramped)) {
		for checks := range slices.Chunk(cramped[leader], wire.MaxCount) {
			w.askToGiveWay(co, leader, checks)
		}
	}
	w.askCoordinators(co, questions)
}

func restoring(t *coord.Topic) bool { return t != nil && t.Config.Mirror == coord.MirrorRestoring }

// applies reports whether x, a wait for the offsets below to, is still current. t is its topic, or nil.
func (w *Waits) applies(x *wait, to wire.Offset, t *coord.Topic) bool {
	id, v := x.replica.ID(), x.replica.View()
	switch {
	case t == nil || int(id.Partition) >= len(t.States) || w.Node.Set().Replica(id) != x.replica || v.Err != nil:
		return false
	case x.expiry == segments:
		return t.Config.RetentionGrace() > 0
	case x.expiry == objects:
		return t.Config.RetentionGrace() > 0 && !t.Trashed() && v.Leading
	}
	// The compactor does not visit a log whose sealed segments are all gone.
	return t.Config.TombstoneGrace() > 0 && !t.Trashed() && !t.Config.Held() && v.Start < to
}

// followSpace rechecks the waits for which space may have run out, since no event says so.
func (w *Waits) followSpace(image *coord.Image) {
	before := w.rounds
	w.rounds.lowDirs, w.rounds.overQuota = nil, map[wire.TopicID]bool{}
	for _, dir := range w.Node.Dirs().Open() {
		if w.Data.Admission.DiskLevel(dir) >= admission.Warn {
			w.rounds.lowDirs = append(w.rounds.lowDirs, dir)
		}
	}
	diskFilled := slices.ContainsFunc(w.rounds.lowDirs, func(dir *storage.Dir) bool { return !slices.Contains(before.lowDirs, dir) })
	if !diskFilled && !w.AnyQuotaNearlyFull() {
		return
	}
	var urgent []wire.TopicID
	for _, id := range w.topics() {
		if t := image.TopicByID(id); t != nil && w.QuotaNearlyFull(t) {
			w.rounds.overQuota[id] = true
		}
		if diskFilled || w.rounds.overQuota[id] && !before.overQuota[id] {
			urgent = append(urgent, id)
		}
	}
	w.recheck(urgent, true)
}

// lacksSpace reports whether x keeps bytes on a disk at disk-warn, or in a quota that is about to refuse writes.
func (w *Waits) lacksSpace(x *wait, t *coord.Topic) bool {
	if x.expiry == objects || t.Config.Tiered && t.Config.LocalRetentionBytes > 0 {
		return false // the disks hold no more for the wait
	}
	return w.rounds.overQuota[t.ID] || slices.Contains(w.rounds.lowDirs, x.replica.Dir())
}

// askToGiveWay has the leader delete first, so that no follower drops a tombstone that the leader keeps for a group.
func (w *Waits) askToGiveWay(co *task.Coro, leader wire.NodeID, checks []check) {
	req := new(peer.GiveWayRequest)
	for _, c := range checks {
		req.Partitions = append(req.Partitions, c.replica.ID())
	}
	var err error = wire.CodeOffline
	if leader != wire.NoNode {
		err = w.call(co, leader, req, new(peer.GiveWayResponse))
	}
	now := w.Node.Now().Mono
	for _, c := range checks {
		if err == nil && c.expiry == tombstones {
			w.grant(c, math.MaxInt64, "", now)
		} else {
			w.repeat(c, nil, now) // the leader's segment may expire later
		}
	}
}

func (w *Waits) askCoordinators(co *task.Coro, questions []check) {
	var err error
	for checks := range slices.Chunk(questions, maxAsked) {
		var slowest []peer.SlowestReader
		if err == nil { // or else each further request would wait for its time-out
			slowest, err = w.slowestReaders(co, checks)
		}
		now := w.Node.Now().Mono
		for i, c := range checks {
			if err != nil {
				w.repeat(c, err, now)
			} else {
				w.grant(c, slowest[i].Offset, slowest[i].Group, now)
			}
		}
	}
}

// slowestReaders returns a reader for each check. It needs a response from every shard.
func (w *Waits) slowestReaders(co *task.Coro, checks []check) ([]peer.SlowestReader, error) {
	slowest, expired := make([]peer.SlowestReader, len(checks)), make([]peer.ExpiredRecords, len(checks))
	for i, c := range checks {
		slowest[i].Offset, expired[i] = math.MaxInt64, peer.ExpiredRecords{ID: c.replica.ID(), Below: c.below}
	}
	locator := coordinators.Locator{Node: w.Node}
	offsets, err := task.AwaitWithin(co, askTimeout, errNoResponse, func(done func(*coord.Topic, error)) {
		locator.Topic(wire.GroupCoordinator, false, done)
	})
	if offsets == nil || err != nil { // without that topic, there has never been a group
		return slowest, err
	}
	var requests []*peer.SlowestReadersRequest
	for shard := range int32(len(offsets.States)) {
		requests = append(requests, &peer.SlowestReadersRequest{Shard: shard, Version: w.Node.Image().Version(), Partitions: expired})
	}
	return slowest, task.Each(co, maxQuestions, requests, func(co *task.Coro, req *peer.SlowestReadersRequest) error {
		leader, resp := locator.Leader(offsets, req.Shard), new(peer.SlowestReadersResponse)
		if leader == wire.NoNode {
			return wire.Errorf(wire.CodeCoordinatorUnavailable, "group coordinator %d has no leader", req.Shard)
		}
		if err := w.call(co, leader, req, resp); err != nil {
			return err
		}
		if len(resp.Readers) != len(slowest) {
			return wire.Errorf(wire.CodeInternal, "the coordinator sent %d readers for %d partitions", len(resp.Readers), len(slowest))
		}
		for i, r := range resp.Readers {
			if r.Offset < slowest[i].Offset || r.Offset == slowest[i].Offset && r.Group < slowest[i].Group {
				slowest[i] = r
			}
		}
		return nil
	})
}

// call leaves resp undefined after an error.
func (w *Waits) call(co *task.Coro, to wire.NodeID, req, resp wire.Message) error {
	send := func(done func(error)) { w.Node.Net().Call(to, peernet.Service, req, resp, done) }
	_, err := task.AwaitWithin(co, askTimeout, errNoResponse, task.NoValue(send))
	return err
}
