package backlog

import (
	"slices"
	"time"

	groups "github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// endedAfter is for how long a queue must look ended, since a coordinator or the metadata may be behind.
	endedAfter = 5 * time.Second
	// copyEndedAfter leaves a mirror time to bring the group's settings and offsets, if it copies the group at all.
	copyEndedAfter = time.Hour
)

// A queue is the state of a group that retention awaits only for its strict order.
type queue struct {
	doubted bool // it looks ended
	since   time.Duration
}

// ended reports whether a queue no longer needs the topic.
func (q *queue) ended(role coord.MirrorRole, strict, reads bool, now time.Duration) bool {
	doubted, wait := !strict || !reads, endedAfter
	if role == coord.MirrorTarget {
		wait = copyEndedAfter
	}
	if doubted != q.doubted {
		q.doubted, q.since = doubted, now
	}
	return doubted && now-q.since >= wait
}

// followQueues decides where retention does not wait for a queue, and removes the ended ones from the topic.
func (w *watcher) followQueues(co *task.Coro, t *coord.Topic, led []replica, now mem.Now) {
	awaited := t.AwaitedGroups()
	for _, g := range w.groups {
		ended := !g.named && w.ended(t, g, now.Mono)
		waived := ended || !slices.Contains(awaited, g.name)
		for n := range g.partitions {
			g.partitions[n].waived = waived
		}
		if g.named {
			g.queue = queue{}
			continue
		}
		for _, r := range led {
			g.partitions[r.n].waived = waived || w.s.lacksSpace(t, r, g.lowSpace, now)
		}
		if g.queue.doubted && !ended {
			w.wake()
		}
		if ended && len(led) > 0 && t.Config.Mirror < coord.MirrorTarget {
			w.wake() // the next round repeats a failed attempt
			_, _ = task.AwaitWithin(co, askTimeout, errNoResponse, func(done func(coord.Result, error)) {
				w.s.Node.Submit(coord.ListQueue{ID: t.ID, Group: g.name, Remove: true}, done)
			})
		}
	}
}

func (w *watcher) ended(t *coord.Topic, g *group, now time.Duration) bool {
	image := w.s.Node.Image()
	if offsets := image.TopicByID(coord.GroupsTopic); offsets != nil && offsets.Config.Mirror == coord.MirrorRestoring {
		return false // a restore finishes the groups last
	}
	strict := groups.SettingsOf(image, g.name).Share().Strict
	return g.queue.ended(t.Config.Mirror, strict, g.reads || !g.heard || g.err != nil, now)
}

// lacksSpace reports whether writes are about to be refused for space that retention could free in r.
// Expired records that are only in the object store take none.
func (s *Service) lacksSpace(t *coord.Topic, r replica, lowSpace []wire.NodeID, now mem.Now) bool {
	follows := func(node wire.NodeID) bool {
		return node != s.Node.ID() && slices.Contains(t.States[r.n].Replicas, node)
	}
	low := s.Data.Admission.DiskNearlyFull(r.Dir()) || slices.ContainsFunc(lowSpace, follows) || s.QuotaNearlyFull(t)
	if !low || !t.Config.Tiered {
		return low
	}
	if local, all := t.Config.LocalRetentionBytes, t.Config.RetentionBytes; local > 0 && (all == 0 || local <= all) {
		return false // the disks hold no more than the owner has allowed
	}
	log := r.view.Log
	return log.SealedBytes(0, log.Expired(now, r.view.Stable, t.Config.RetentionBytes, t.Config.RetentionAge)) > 0
}
