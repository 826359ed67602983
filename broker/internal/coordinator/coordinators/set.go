package coordinators

import (
	"log/slog"
	"runtime"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Config holds what the coordinators need.
type Config struct {
	Node   *node.Node
	Data   *dataplane.Plane
	Work   *work.Set
	Events *events.Recorder
	Log    *slog.Logger
	NewID  func() wire.UUID

	GroupRetention time.Duration // 0: group.DefaultRetention
	TxnMaxTimeout  time.Duration // 0: txn.DefaultMaxTimeout

	Mirrors Mirrors
	// RemoteBacklog measures the records in [from, to) that only the object store holds.
	RemoteBacklog func(id wire.PartitionID, from, to wire.Offset) storage.Backlog

	EraseDelaysAfter time.Duration          // see delay.Config.EraseAfter
	DelayTime        func(wall int64) int64 // see delay.Config.Clock
	// CheckDelivery returns why a delay.Writer may not write to a topic now. nil allows everything.
	CheckDelivery func(user, via, target string, foreign bool) error
	// Erased is delay.Config.Erased.
	Erased func(wire.TopicID) func(*wire.Record) bool
	// PrepareLetters is share.Config.Prepare.
	PrepareLetters func(consumer *admission.Caller, group, source string, done func(error))
}

// A Set is the coordinators of one broker.
type Set struct {
	Locator Locator
	Groups  *Groups
	Txns    *Txns
	Delays  *Delays
	Shares  *Shares
	// Changes has the activity of the leaders and the coordinators.
	Changes *changes.Feed
	// MirrorStore is for the runtime of @mirrors, which the mirrors run themselves.
	MirrorStore shard.Config
}

// New returns coordinators that load their shards at the first Refresh. It makes
// c.Data verify transactional writes.
func New(c Config) *Set {
	s := &Set{Locator: Locator{c.Node}, MirrorStore: c.shardConfig(wire.MirrorCoordinator)}
	s.Changes = changes.NewFeed(changes.Config{
		ID: c.NewID(), Set: c.Node.Set(), Image: c.Node.Image, Now: c.Node.Now, Wheel: c.Work.Wheel(), Net: c.Node.Net(),
	})
	s.Groups = newGroups(c, s.Changes)
	s.Txns = newTxns(c, s.Groups.Coordinator)
	s.Delays = newDelays(c, s.Txns, s.Changes.Note)
	s.Shares = newShares(c, s.Groups.Coordinator, s.Txns)
	return s
}

// shardConfig connects a coordinator runtime to its internal topic.
func (c Config) shardConfig(kind wire.CoordinatorKind) shard.Config {
	id, n := topicIDs[kind], c.Node
	queue := c.Work.NewDetachedQueue(kind.String()+" coordinator", min(max(runtime.GOMAXPROCS(0), 4), 16), 0)
	return shard.Config{
		Kind: kind, TopicID: id, Now: n.Now, Wheel: c.Work.Wheel(), Log: c.Log,
		Topic:   &internaltopic.Replicas{ID: id, Node: n.ID(), Image: n.Image, Set: n.Set(), Now: n.Now},
		NewTask: func(f func()) func() { return queue.NewTask(f).Wake },
	}
}

// recordRewind reports a stored position that has returned to a loss.
func (c Config) recordRewind(id wire.PartitionID, from, to wire.Offset, more ...slog.Attr) {
	t := c.Node.Image().TopicByID(id.Topic)
	if t == nil {
		return
	}
	c.Events.Record(events.OffsetRewound, append(more, slog.String("topic", t.Name), slog.Int("part", int(id.Partition)),
		slog.Int64("from", int64(from)), slog.Int64("to", int64(to)))...)
}

// Refresh loads and unloads shards after a change of leadership.
func (s *Set) Refresh() {
	s.Groups.Refresh()
	s.Txns.Refresh()
	s.Delays.coordinator.Refresh()
	s.Delays.topics.refresh.Wake()
	s.Shares.Refresh()
}

// Close fails waiting requests and refuses new ones.
func (s *Set) Close() {
	s.Shares.Close()
	s.Groups.Close()
	s.Txns.Close()
	s.Delays.coordinator.Close()
}

// Health reports shards that are not served, and work that is stuck.
func (s *Set) Health(r *health.Report) {
	s.Changes.Health(r)
	s.Groups.Health(r)
	s.Txns.Health(r)
	s.Txns.PartitionHealth(r, s.Txns.openPartitions)
	s.Delays.coordinator.Health(r)
	s.Delays.topics.health(r)
	s.Delays.reportDenied(r)
	s.Shares.Health(r)
}

// WriteMetrics writes the metrics of all of them.
func (s *Set) WriteMetrics(w *metrics.Writer) {
	s.Groups.WriteMetrics(w)
	s.Txns.writeMetrics(w)
	s.Delays.writeMetrics(w)
	s.Shares.WriteMetrics(w)
}
