package group

import (
	"cmp"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

const keptRebalances = 10

// A group belongs to its shard's machine.
type group struct {
	shard        *machine
	name         string
	state        wire.GroupState
	generation   int32
	protocolType string
	protocol     string
	temporary    bool
	lastUsed     int64         // when it last had a member or a commit, in stamp-clock milliseconds
	emptyAt      int64         // likewise, when its last member left under this coordinator
	overdue      time.Duration // since when it has looked expired, or 0
	suspectFor   time.Duration // for how long it has had suspect offsets

	members   map[string]*member
	instances map[string]*member // static members by instance id
	offsets   map[wire.PartitionID]offset
	pending   map[wire.PartitionID][]pendingOffset // newer than the committed one, oldest first

	rebalance  rebalance
	timer      *shard.Timer // ends the current phase of the rebalance
	rebalances []wire.GroupRebalance
	history    []wire.LagSample
	forecast   forecast
	rest       rest

	// Native groups.
	retries uint64                       // by handlers, under this coordinator
	topics  map[string]Topic             // subscribed, as of the last assignment
	owners  map[wire.PartitionID]*member // granted and not yet released
	heirs   map[wire.PartitionID]*member // next owner of each revoked partition; nil: none

	// Consumer groups, which also use topics and owners. The generation is the epoch of their targets.
	unreconciled map[*member]bool // have yet to reach their targets

	sharing sharing // of share groups, which also use topics

	// Classic groups.
	leader      string
	reservedIDs map[string]*shard.Timer // handed out with MEMBER_ID_REQUIRED
}

// A rebalance lasts from one Stable or Empty state to the next.
type rebalance struct {
	began    time.Duration
	prepared time.Duration // when PreparingRebalance was last entered
	cause    string
	changes  int
	initial  bool // the group was empty and is collecting its first members
}

func (s *machine) newGroup(name string) *group {
	g := &group{shard: s, name: name, members: map[string]*member{}, instances: map[string]*member{},
		offsets: map[wire.PartitionID]offset{}, pending: map[wire.PartitionID][]pendingOffset{},
		owners: map[wire.PartitionID]*member{}, reservedIDs: map[string]*shard.Timer{}}
	g.timer = s.NewTimer(g.endPhase)
	return g
}

func (g *group) isNative() bool { return g.protocolType == wire.NativeProtocol }

// assignsHere reports whether the coordinator computes the assignments.
func (g *group) assignsHere() bool { return g.isNative() || g.isConsumer() }

func rebalancing(state wire.GroupState) bool {
	return state == wire.GroupPreparingRebalance || state == wire.GroupCompletingRebalance
}

func (g *group) errProtocolType() error {
	const remedy = "use a share consumer or a current Handle or `teralog consume`, choose another name, or "
	if g.isShare() {
		return wire.Errorf(wire.CodeInconsistentProtocol, "group %q is a share group; "+remedy+"delete it and unset its share settings", g.name)
	}
	if (shares{g}).isQueue() {
		return wire.Errorf(wire.CodeInconsistentProtocol, "group %q is a queue; "+remedy+"unset its share settings", g.name)
	}
	return wire.Errorf(wire.CodeInconsistentProtocol, "the members of group %q use protocol type %q", g.name, g.protocolType)
}

func (g *group) errNotEmpty() error {
	return wire.Errorf(wire.CodeGroupNotEmpty, "group %q has active members (%d); stop them first", g.name, len(g.members))
}

// prepareRebalance starts a rebalance or adds a change to the current one.
func (g *group) prepareRebalance(cause string) {
	now := g.shard.Now().Mono
	if !rebalancing(g.state) {
		g.rebalance = rebalance{began: now, cause: cause, initial: g.state == wire.GroupEmpty}
	}
	g.rebalance.changes++
	if g.isShare() {
		if len(g.members) > 0 { // or else becomeEmpty follows
			shares{g}.beginEpoch()
		}
		return
	}
	entering := g.state != wire.GroupPreparingRebalance
	if entering {
		g.state, g.rebalance.prepared = wire.GroupPreparingRebalance, now
		g.save()
	}
	if g.assignsHere() {
		g.collectChanges(nativeQuietPeriod, nativeMaxDelay)
	} else {
		g.prepareClassic(entering)
	}
}

// collectChanges ends PreparingRebalance after a quiet period, or maxDelay after it began.
func (g *group) collectChanges(quiet, maxDelay time.Duration) {
	g.timer.Reset(min(quiet, g.rebalance.prepared+maxDelay-g.shard.Now().Mono))
}

func (g *group) endPhase() {
	switch {
	case g.isNative():
		g.assign()
	case g.isConsumer():
		g.beginEpoch()
	default:
		g.endClassicPhase()
	}
}

// settle moves to Stable or Empty and reports the rebalance that led there.
func (g *group) settle(state wire.GroupState) {
	r, now := g.rebalance, g.shard.Now()
	g.state, g.rebalance = state, rebalance{}
	g.timer.Stop()
	g.save()
	if r.changes == 0 {
		return
	}
	if r.changes > 1 {
		r.cause += fmt.Sprintf(" (first of %d changes)", r.changes)
	}
	took := now.Mono - r.began
	report := wire.GroupRebalance{Time: now.Wall, DurationMillis: took.Milliseconds(), Generation: g.generation, Cause: r.cause}
	g.rebalances = appendBounded(g.rebalances, report, keptRebalances)
	g.shard.stats.rebalances.Add(1)
	g.shard.stats.rebalanceTime.Record(took)
	g.shard.config.OnRebalance(g.summary(), report)
}

func (g *group) becomeEmpty() {
	g.generation++
	g.protocol, g.leader, g.topics, g.heirs, g.unreconciled = "", "", nil, nil, nil
	g.touch()
	g.emptyAt = g.lastUsed
	g.settle(wire.GroupEmpty)
}

// expire drops the offsets of deleted topics, and the group once it is long unused.
func (g *group) expire() {
	config := g.shard.config
	gone := map[wire.PartitionID]bool{}
	for id := range g.offsets {
		if config.Cluster.TopicByID(id.Topic).ID == 0 {
			gone[id] = true
		}
	}
	g.shard.appendAll(g.deleteOffsets(sortedIDs(gone)))

	retention, valuable := config.retentionOf(g)
	inUse := len(g.members)+len(g.pending)+len(g.reservedIDs) > 0 || tracksLetters(config.Cluster, g.name, g.offsets)
	if inUse || g.shard.Now().Age(g.lastUsed) < retention.Milliseconds() || holdsBacklog(config.Image(), g.name, g.offsets) {
		g.overdue = 0
		return
	}
	// A wall clock that is wrong for a while must not cost the offsets.
	now := g.shard.Now().Mono
	g.overdue = cmp.Or(g.overdue, now)
	if now-g.overdue+expiryInterval < retention/30 {
		return
	}
	g.delete()
	if valuable {
		config.OnExpire(g.name)
	}
}

func (c *Config) retentionOf(g *group) (retention time.Duration, valuable bool) {
	if g.temporary || len(g.offsets) == 0 {
		return min(c.Retention, shortRetention), false
	}
	return c.Retention, true
}

// delete removes a group that has neither members nor pending offsets.
func (g *group) delete() {
	for id := range g.reservedIDs {
		g.releaseID(id)
	}
	g.shard.appendAll(append(g.deleteOffsets(sortedIDs(g.offsets)), shard.Record{Key: g.key(groupRecord)}))
	g.state = wire.GroupDead
	delete(g.shard.groups, g.name)
	g.shard.stats.remove(g.name)
	g.shard.sampler.forget(g)
	g.shard.noteMembership(g.name)
}

// Delete removes an empty group with its offsets.
func (c *Coordinator) Delete(name string, done func(error)) {
	c.inGroup(name, done, func(g *group) error {
		if len(g.members) > 0 {
			return g.errNotEmpty()
		}
		if len(g.pending) > 0 {
			return wire.Errorf(wire.CodeGroupNotEmpty, "group %q has offsets in an open transaction", name)
		}
		g.delete()
		g.shard.Commit(done)
		return nil
	})
}

// appendBounded appends v and drops the oldest element beyond limit.
func appendBounded[T any](s []T, v T, limit int) []T {
	if len(s) == limit {
		s = append(s[:0], s[1:]...)
	}
	return append(s, v)
}
