package backlog

import (
	"time"

	groups "github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
)

const (
	// endedAfter is for how long a queue must look ended, since a coordinator or the metadata may be behind.
	endedAfter = 5 * time.Second
	// copyEndedAfter leaves a mirror time to bring the group's settings, if it copies the group at all.
	copyEndedAfter = 5 * time.Minute
)

// A queue is the state of a group that retention awaits only for its strict order.
type queue struct {
	doubted bool // it looks ended
	since   time.Duration
}

// ended reports whether a queue no longer needs the topic. A copy gets its offsets only after its records.
func (q *queue) ended(role coord.MirrorRole, strict, reads bool, now time.Duration) bool {
	doubted, wait := !strict || !reads, endedAfter
	if role != coord.MirrorNone {
		doubted, wait = !strict, copyEndedAfter
	}
	if doubted != q.doubted {
		q.doubted, q.since = doubted, now
	}
	return doubted && now-q.since >= wait
}

// followQueues decides where retention does not wait for a queue, and removes the ended ones from the topic.
func (w *watcher) followQueues(co *task.Coro, t *coord.Topic, led []replica, now time.Duration) {
	for _, g := range w.groups {
		ended := !g.named && w.ended(t, g, now)
		for n := range g.partitions {
			g.partitions[n].waived = ended
		}
		if g.named {
			g.queue = queue{}
			continue
		}
		for _, r := range led {
			g.partitions[r.n].waived = ended || w.s.lacksSpace(t, r)
		}
		if g.queue.doubted && !ended {
			w.wake()
		}
		if ended && len(led) > 0 && t.Config.Mirror == coord.MirrorNone {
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
func (s *Service) lacksSpace(t *coord.Topic, r replica) bool {
	return staysLocal(t) && (s.Data.Admission.DiskNearlyFull(r.Dir()) || s.QuotaNearlyFull(t))
}
