package group

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Topic is what groups need to know about a topic. Its zero value stands for
// one that does not exist.
type Topic struct {
	Name       string
	ID         wire.TopicID
	Partitions int
}

// A Cluster is the coordinator's view of the brokers. No method blocks.
type Cluster interface {
	Topic(name string) Topic
	TopicByID(id wire.TopicID) Topic
	// ChangedTopics returns at least the names for which Topic or a Leader differs between two images.
	ChangedTopics(old, image *coord.Image) []string
	// Leader returns the leader of a partition, or wire.NoNode.
	Leader(id wire.PartitionID) wire.NodeID
	// Call sends a request to a broker. done runs once, on any goroutine.
	Call(to wire.NodeID, req, resp wire.Message, done func(error))
}

// A Config connects a Coordinator to its broker.
type Config struct {
	Shard   shard.Config
	Node    wire.NodeID
	Cluster Cluster
	Image   func() *coord.Image
	NewID   func() wire.UUID
	// Retention is how long a group without members or commits is kept; 0 is DefaultRetention.
	Retention time.Duration
	// RestoredAt, unless nil, returns when the groups were restored from a backup, in Unix
	// milliseconds, or 0. No group counts as last used before that.
	RestoredAt func() int64
	// OnRebalance reports a finished rebalance and OnExpire a group whose offsets
	// have expired. Neither may block.
	OnRebalance func(wire.GroupSummary, wire.GroupRebalance)
	OnExpire    func(group string)
	OnRewind    func(Rewind) // must not block either
	// OnBacklog, unless nil, reports that ExchangeBacklog or SlowestReaders may respond differently for a topic.
	OnBacklog func(wire.TopicID)
	// Follow returns a new Poll. If it is nil, every group is sampled all the time.
	Follow func() Poll
}

// A Coordinator serves the groups of the shards that this broker leads.
//
// Its methods may be called from any goroutine. They keep the slices they are
// given, do not block, and call done exactly once. Errors carry a wire.Code.
type Coordinator struct {
	config  Config
	runtime *shard.Runtime[*machine]
	stats   stats
}

// New returns a coordinator that loads its shards at the first Refresh.
func New(config Config) *Coordinator {
	if config.Retention == 0 {
		config.Retention = DefaultRetention
	}
	if config.Follow == nil {
		config.Follow = func() Poll { return func(done func(changes.Topics)) { done(changes.Topics{All: true}) } }
	}
	c := &Coordinator{config: config}
	c.stats.groups, c.stats.now = map[string]status{}, config.Shard.Now
	c.runtime = shard.New(config.Shard, c.newMachine)
	return c
}

// Refresh follows a change of the metadata.
func (c *Coordinator) Refresh() { c.runtime.Refresh() }

// Close fails waiting requests and refuses new ones.
func (c *Coordinator) Close() { c.runtime.Close() }

// Partition returns the shard of a group, or false before groups are first used.
func (c *Coordinator) Partition(group string) (int32, bool) { return c.runtime.Partition(group) }

// inShard runs f in the machine of a group. fail gets the error if the request
// does not reach the machine or f refuses it.
func (c *Coordinator) inShard(group string, fail func(error), f func(*machine) error) {
	if err := wire.CheckGroupName(group); err != nil {
		fail(err)
		return
	}
	c.runtime.Do(group, func(s *machine) {
		s.followRewinds()
		s.followGrowths()
		switch err := f(s).(type) {
		case nil:
		case laterGeneration:
			s.Confirm(func(deposed error) { fail(cmp.Or(deposed, err.error)) })
		default:
			fail(err)
		}
	}, fail)
}

// inGroup is inShard for a group that must exist.
func (c *Coordinator) inGroup(name string, fail func(error), f func(*group) error) {
	c.inShard(name, fail, func(s *machine) error {
		g := s.groups[name]
		if g == nil {
			return wire.Errorf(wire.CodeUnknownGroup, "there is no group %q", name)
		}
		return f(g)
	})
}

// asMember is inShard for a request that only a member of a group of kind K may send.
func asMember[K any, M member](c *Coordinator, who wire.GroupMember, fail func(error), f func(K, M) error) {
	c.inShard(who.Group, fail, func(s *machine) error {
		g, m, err := s.member(who)
		if err != nil {
			return err
		}
		if k, ok := g.kind.(K); ok {
			return f(k, m.(M))
		}
		if g.isShare() {
			return wire.Errorf(wire.CodeUnknownMember, "member %q joined with another protocol", who.Member)
		}
		return g.errProtocolType()
	})
}

// failure adapts a callback with a result to one that takes only an error.
func failure[T any](done func(T, error)) func(error) {
	var zero T
	return result(done, zero)
}

// result returns a commit callback that passes on v, or the error.
func result[T any](done func(T, error), v T) func(error) {
	return func(err error) {
		if err != nil {
			v = *new(T)
		}
		done(v, err)
	}
}
