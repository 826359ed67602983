package backlog

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// growthWindow is the least time over which a rate is taken; it covers up to twice as much.
const growthWindow = 10 * time.Second

// A status is the immutable outcome of a round.
type status struct {
	topic     *coord.Topic
	groups    []groupStatus
	positions []wire.Offset         // by partition, the lowest of all groups
	named     []wire.Offset         // likewise, of the named groups
	released  map[int32]wire.Offset // by partition, the expired object for which positions is confirmed
	dirs      []dirStatus
}

type groupStatus struct {
	name          string
	named         bool          // in backlog.groups; otherwise it is a strict queue
	bytes         int64         // its backlog in the topic
	heard         bool          // its coordinator has responded
	heardAt       time.Duration // when it last did, or was first asked
	err           error         // of the last request
	exists, reads bool          // as in peer.BacklogResponse
	passing       bool          // it is a share group that has gone on past an unfinished record, which no limit stops
	held          int64         // bytes beyond retention that it has not read, in the partitions led here
}

// A dirStatus is a topic's use of one data directory, by leaders and followers.
type dirStatus struct {
	dir     *storage.Dir
	bytes   int64
	backlog int64   // of bytes, those that a group has not committed, or a hold keeps
	rate    float64 // bytes per second by which both grow
}

// growth turns a topic's sizes into rates.
type growth struct{ older, newer, last sample }

type sample struct {
	at       time.Duration
	replicas int
	dirs     []dirStatus
}

// add sets the rates in s.
func (g *growth) add(s sample) {
	switch {
	case s.replicas != g.newer.replicas: // a moved replica is not growth
		g.older, g.newer = sample{}, s
	case s.at-g.newer.at >= growthWindow:
		g.older, g.newer = g.newer, s
	}
	g.last = s
	for i := range s.dirs {
		d := &s.dirs[i]
		for _, old := range g.older.dirs {
			// Between its commits, the backlog of a healthy group rises too, but holds only the newest bytes.
			if grown := d.bytes - old.bytes; old.dir == d.dir && d.backlog >= grown {
				d.rate = float64(max(min(grown, d.backlog-old.backlog), 0)) / (s.at - g.older.at).Seconds()
			}
		}
	}
}

// nextChange returns when a sample would give other rates, although the sizes stay as they are.
func (g *growth) nextChange() (at time.Duration, due bool) {
	changes := func(d dirStatus) bool {
		return d.rate > 0 || slices.ContainsFunc(g.newer.dirs, func(old dirStatus) bool { return old.dir == d.dir && old.bytes < d.bytes })
	}
	return g.newer.at + growthWindow, slices.ContainsFunc(g.last.dirs, changes)
}

func (w *watcher) describe(t *coord.Topic, replicas []replica, released map[int32]wire.Offset, now time.Duration) *status {
	st := &status{topic: t, released: released}
	named := w.groups[:len(t.BacklogGroups())]
	for n := range int32(len(t.States)) {
		st.named = append(st.named, lowestOffset(named, n))
		st.positions = append(st.positions, w.position(n))
	}
	for _, g := range w.groups {
		g.held = 0
		g.passing = slices.ContainsFunc(g.partitions, func(p position) bool { return int64(p.window.Next-p.offset) > p.window.Unfinished })
		for _, r := range replicas {
			switch first := g.partitions[r.n].local.first; {
			case !r.view.Leading || first >= r.expired || !g.heard || g.partitions[r.n].waived:
			case t.Config.Tiered:
				g.held += w.s.Tier.Backlog(r.ID(), first, r.expired).Bytes
			default:
				g.held += r.view.Log.SealedBytes(first, r.expired)
			}
		}
		st.groups = append(st.groups, g.groupStatus)
	}
	for _, r := range replicas {
		i := slices.IndexFunc(st.dirs, func(d dirStatus) bool { return d.dir == r.Dir() })
		if i < 0 {
			i = len(st.dirs)
			st.dirs = append(st.dirs, dirStatus{dir: r.Dir()})
		}
		st.dirs[i].bytes += r.view.Log.Bytes()
		if heldLocally(t) {
			st.dirs[i].backlog += r.view.Log.Bytes()
		} else {
			st.dirs[i].backlog += estimate(r.view.Log, st.positions[r.n])
		}
	}
	w.growth.add(sample{now, len(replicas), st.dirs})
	return st
}

// needed returns the named groups' position in a partition, or 0 while a coordinator is silent: its group may have gone back.
func (st *status) needed(partition int32) wire.Offset {
	if int(partition) >= len(st.named) || slices.ContainsFunc(st.groups, func(g groupStatus) bool { return g.named && g.err != nil }) {
		return 0
	}
	return st.named[partition]
}

// awaits reports whether retention waits for g.
func (st *status) awaits(g groupStatus) bool {
	return slices.Contains(st.topic.AwaitedGroups(), g.name)
}

// reporter returns the one broker that reports on the topic as a whole.
func (st *status) reporter() wire.NodeID {
	for _, p := range st.topic.States {
		if p.Leader != wire.NoNode {
			return p.Leader
		}
	}
	return wire.NoNode
}

// allowance returns the bytes by which the topic can grow before backlog.bytes stops its producers.
func (st *status) allowance() int64 {
	passing := slices.ContainsFunc(st.groups, func(g groupStatus) bool { return g.passing || !g.named && st.awaits(g) })
	if heldLocally(st.topic) || passing || st.topic.Config.BacklogBytes == 0 || len(st.groups) == 0 {
		return math.MaxInt64
	}
	return max(st.topic.Config.BacklogBytes-st.slowest().bytes, 0)
}

// slowest needs a group.
func (st *status) slowest() groupStatus {
	return slices.MaxFunc(st.groups, func(a, b groupStatus) int { return cmp.Compare(a.bytes, b.bytes) })
}
