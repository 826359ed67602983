package backlog

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Config connects a Service to its broker.
type Config struct {
	Node    *node.Node
	Data    *dataplane.Plane
	Tier    *tier.Tier
	Work    *work.Set
	Changes *changes.Feed

	// QuotaNearlyFull reports whether the quota of stored bytes is about to refuse a topic's writes.
	QuotaNearlyFull func(*coord.Topic) bool
	// AnyQuotaNearlyFull reports whether that may hold for any topic.
	AnyQuotaNearlyFull func() bool
}

// A Service watches the topics with backlog.groups, strict queues or a hold on one broker. Its methods are safe for
// concurrent use and do not block.
type Service struct {
	Config
	// Waits serves the topics with a built-in retention.
	Waits *Waits

	watchers syncmap.Map  // *watcher by wire.TopicID
	count    atomic.Int64 // of watchers
	watch    *repl.Watch
	loops    func() *task.Group
	seen     *coord.Image // by Changed

	explaining *mem.Budget
}

// New returns a service that starts its work at the first call of Changed.
func New(c Config) *Service {
	s := &Service{Config: c, watch: c.Node.Set().Watch(), explaining: mem.NewBudget(maxExplaining)}
	s.loops = sync.OnceValue(func() *task.Group {
		loops := c.Work.NewQueue("a backlog round", 1, 1).NewGroup()
		loops.Go(s.dispatch, func(error) {})
		return loops
	})
	s.Waits = newWaits(c)
	return s
}

// watched reports whether t, which may be nil, needs a watcher. Without one, retention deletes
// nothing from a topic with backlog.groups.
func watched(t *coord.Topic) bool {
	return t != nil && (t.Config.BacklogGroups != "" || t.Config.Held() || len(t.Queues()) > 0) && !t.Trashed() && t.Config.Mirror != coord.MirrorRestoring
}

// heldLocally reports whether a hold keeps all of t on the brokers' disks.
func heldLocally(t *coord.Topic) bool {
	c := &t.Config
	return c.Held() && (!c.Tiered || c.LocalRetentionAge == 0 && c.LocalRetentionBytes == 0)
}

// Changed starts and stops watchers. Calls must not overlap.
func (s *Service) Changed(image *coord.Image) {
	for before, after := range image.TopicChanges(s.seen) {
		id := cmp.Or(after, before).ID
		switch w := s.watcher(id); {
		case id == coord.GroupsTopic: // a new coordinator lacks the sizes
			s.wakeAll()
		case watched(after) && w == nil:
			w = &watcher{s: s, id: id, expiredRemote: map[int32]wire.Offset{}}
			w.timer.F = w.wake
			s.watchers.Store(id, w)
			s.count.Add(1)
		case watched(after) && before.Config != after.Config: // tiered storage says again what has expired
			w.forgetExpired()
		case !watched(after) && w != nil:
			s.watchers.Delete(id)
			s.count.Add(-1)
		}
		s.watcher(id).wake()
	}
	s.seen = image
}

// dispatch wakes the watchers whose topics are active here, on another leader or at a coordinator,
// and all of them when a disk runs low.
func (s *Service) dispatch(co *task.Coro) error {
	lowSpace := 0 // directories
	for cursor := s.Changes.NewCursor(); ; co.Sleep(plainRound) {
		if s.count.Load() == 0 {
			continue
		}
		for _, p := range s.watch.Take(nil, s.Node.Now()) {
			s.watcher(p.ID().Topic).wake()
		}
		changed := cursor.Await(co)
		before := lowSpace
		lowSpace = s.countNearlyFull()
		if changed.All || lowSpace > before {
			s.wakeAll()
		}
		for _, id := range changed.IDs {
			s.watcher(id).wake()
		}
	}
}

func (s *Service) countNearlyFull() (n int) {
	for _, dir := range s.Node.Dirs().Open() {
		if s.Data.Admission.DiskNearlyFull(dir) {
			n++
		}
	}
	return n
}

func (s *Service) wakeAll() {
	for _, w := range s.all() {
		w.wake()
	}
}

// watcher returns nil if the topic has none.
func (s *Service) watcher(id wire.TopicID) *watcher {
	value, _ := s.watchers.Load(id)
	w, _ := value.(*watcher)
	return w
}

func (s *Service) all() (all []*watcher) {
	for _, w := range s.watchers.Range {
		all = append(all, w.(*watcher))
	}
	slices.SortFunc(all, func(a, b *watcher) int { return cmp.Compare(a.id, b.id) })
	return all
}

// Admit implements dataplane.Plane.CheckBacklog.
func (s *Service) Admit(t *coord.Topic, p *repl.Partition, b wire.Batch, bytes int64, retries bool, now mem.Now) error {
	if !watched(t) || t.Config.BacklogGroups == "" {
		return nil
	}
	o := offer{bytes: bytes, retries: retries, transactional: b.Transactional()}
	if o.transactional {
		producer, epoch, _ := b.Producer()
		o.open = slices.ContainsFunc(p.View().Log.OpenTxns(), func(t storage.OpenTxn) bool {
			return t.Producer == producer && t.Epoch == epoch
		})
	}
	v, decided := s.watcher(t.ID).admit(o, t.Config.BacklogBytes, now.Mono)
	switch {
	case v.wait > 0:
		return v.refusal(t)
	case !decided && retries && p.View().Log.Bytes()*int64(len(t.States)) >= t.Config.BacklogBytes/2:
		message := fmt.Sprintf("the backlog of %q in %s has not been measured yet", t.Config.BacklogGroups, t.Name)
		return &wire.Error{Code: wire.CodeBusy, Message: message, RetryAfter: limitedRound}
	}
	return nil
}

// admit decides nothing if w is nil or has no reading.
func (w *watcher) admit(o offer, limit int64, now time.Duration) (v verdict, decided bool) {
	if w == nil {
		return v, false
	}
	w.wake()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gate.leaders == 0 {
		return v, false
	}
	v = w.gate.admit(o, limit, now)
	if v.full {
		w.refused++
	} else if v.wait > 0 {
		w.slowed++
	}
	return v, true
}

// Committed implements tier.Tier.Committed. It returns 0 until a round that began after
// the first call for expired has confirmed the offsets.
func (s *Service) Committed(t *coord.Topic, partition int32, expired wire.Offset) wire.Offset {
	w := s.watcher(t.ID)
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.expiredRemote[partition] != expired {
		w.expiredRemote[partition] = expired
		w.wake()
	}
	st := w.status.Load()
	if st == nil || st.topic.Config != t.Config || st.released[partition] != expired ||
		st.topic.States[partition].LeaderEpoch != t.States[partition].LeaderEpoch {
		return 0
	}
	return st.positions[partition]
}

// Position returns the lowest offset that a named group may need in a partition.
func (s *Service) Position(id wire.PartitionID) wire.Offset {
	t := s.Node.Image().TopicByID(id.Topic)
	if t == nil || t.Config.BacklogGroups == "" {
		return math.MaxInt64
	}
	if w := s.watcher(t.ID); w != nil {
		if st := w.status.Load(); st != nil && st.topic.Config == t.Config {
			return st.needed(id.Partition)
		}
	}
	return 0
}
