package group

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/text/wiretext"
	"github.com/teralog/teralog/wire"
)

const keptRebalances = 10

// A group holds what all kinds of group have: sessions, offsets, expiry and history.
// It belongs to its shard's machine.
type group struct {
	shard        *machine
	name         string
	state        wire.GroupState
	generation   int32
	protocolType string // changed only by setProtocolType
	kind         kind   // follows from protocolType
	protocol     string
	rebalance    rebalance
	timer        *shard.Timer // ends the current phase of the rebalance

	members   map[string]member // all have the member type of kind
	instances map[string]member // static members by instance id
	// reservedIDs were handed out with MEMBER_ID_REQUIRED. A reservation precedes the
	// join that sets the group's kind, so it outlasts a change of kind.
	reservedIDs map[string]*shard.Timer

	offsets    map[wire.PartitionID]offset
	pending    map[wire.PartitionID][]pendingOffset // newer than the committed one, oldest first
	suspectFor time.Duration                        // for how long it has had suspect offsets

	temporary bool
	lastUsed  int64         // when it last had a member or a commit, in stamp-clock milliseconds
	emptyAt   int64         // likewise, when its last member left under this coordinator
	overdue   time.Duration // since when it has looked expired, or 0

	rebalances []wire.GroupRebalance
	history    []wire.LagSample
	retries    uint64 // of handlers, as members have reported them to this coordinator
	forecast   forecast
	rest       rest
	keep       keep
}

// A kind is the state and the rules of one membership protocol: a nativeGroup, classicGroup,
// consumerGroup or shareGroup. Each embeds its group, and is passed only members of its own type.
type kind interface {
	// restore turns a record into a member, which the caller attaches.
	restore(storedMember) member
	// afterLoad rebuilds the state that is not stored. The group has members, all attached.
	afterLoad()

	onAttach(member) // the member has been added to the group
	onDetach(member) // the member has been removed, or is about to get a new id
	onChange()       // members or topics have changed, so a rebalance begins or goes on
	onEmpty()        // the last member is gone
	endPhase()       // the group's timer has fired

	// assignedTopics returns the topics as of the coordinator's last assignment, if it makes any.
	assignedTopics() topicSet
	// isOwned reports whether the coordinator has granted a partition that is not yet released.
	isOwned(wire.PartitionID) bool
	// checkGeneration fences the commit of a stale member.
	checkGeneration(m member, generation int32, offsets []wire.GroupOffset, transactional bool) error
	// describeMember adds the fields that depend on the kind.
	describeMember(member, *wire.MemberDescription)
}

// A topicSet holds topics by name. A topic that does not exist has the zero value.
type topicSet map[string]Topic

func (s topicSet) add(names []string, cluster Cluster) {
	for _, name := range names {
		if _, known := s[name]; !known {
			s[name] = cluster.Topic(name)
		}
	}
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
	g := &group{shard: s, name: name, members: map[string]member{}, instances: map[string]member{},
		offsets: map[wire.PartitionID]offset{}, pending: map[wire.PartitionID][]pendingOffset{},
		reservedIDs: map[string]*shard.Timer{}}
	g.kind = &classicGroup{group: g}
	g.timer = s.NewTimer(func() { g.kind.endPhase() })
	return g
}

// setProtocolType gives the group a fresh kind if the type is a new one. The caller must
// then convert any members. A group that has no type yet counts as classic.
func (g *group) setProtocolType(protocolType string) {
	if protocolType == g.protocolType {
		return
	}
	g.protocolType = protocolType
	switch protocolType {
	case wire.NativeProtocol:
		g.kind = &nativeGroup{assigner: newAssigner(g)}
	case kafkagroup.ConsumerType:
		g.kind = &consumerGroup{assigner: newAssigner(g)}
	case kafkagroup.ShareType:
		g.kind = &shareGroup{group: g}
	default:
		g.kind = &classicGroup{group: g}
	}
}

func (g *group) isNative() bool { return g.protocolType == wire.NativeProtocol }

func (g *group) isClassic() bool {
	_, ok := g.kind.(*classicGroup)
	return ok
}

func rebalancing(state wire.GroupState) bool {
	return state == wire.GroupPreparingRebalance || state == wire.GroupCompletingRebalance
}

func (g *group) errProtocolType() error {
	const remedy = "use a share consumer or a current Handle or `teralog consume`, choose another name, or "
	if g.isShare() {
		return wire.Errorf(wire.CodeInconsistentProtocol, "group %q is a share group; "+remedy+"delete it and unset its share settings", g.name)
	}
	if g.isQueue() {
		return wire.Errorf(wire.CodeInconsistentProtocol, "group %q is a queue; "+remedy+"unset its share settings", g.name)
	}
	return wire.Errorf(wire.CodeInconsistentProtocol, "the members of group %q use protocol type %q", g.name, g.protocolType)
}

func (g *group) errNotEmpty() error {
	return wire.Errorf(wire.CodeGroupNotEmpty, "group %q has active members (%d); stop them first", g.name, len(g.members))
}

// prepareRebalance starts a rebalance or adds a change to the current one.
func (g *group) prepareRebalance(cause string) {
	if !rebalancing(g.state) {
		g.rebalance = rebalance{began: g.shard.Now().Mono, cause: cause, initial: g.state == wire.GroupEmpty}
	}
	g.rebalance.changes++
	g.kind.onChange()
}

// enterPreparing moves to PreparingRebalance, and reports whether the group was in another state.
func (g *group) enterPreparing() bool {
	if g.state == wire.GroupPreparingRebalance {
		return false
	}
	g.state, g.rebalance.prepared = wire.GroupPreparingRebalance, g.shard.Now().Mono
	g.save()
	return true
}

// collectChanges ends PreparingRebalance after a quiet period, or maxDelay after it began.
func (g *group) collectChanges(quiet, maxDelay time.Duration) {
	g.timer.Reset(min(quiet, g.rebalance.prepared+maxDelay-g.shard.Now().Mono))
}

// checkTopics rebalances if a subscribed topic was created, deleted or grown.
func (g *group) checkTopics() {
	if g.state == wire.GroupPreparingRebalance {
		return
	}
	var changed []string
	for name, t := range g.kind.assignedTopics() {
		if g.shard.config.Cluster.Topic(name) != t {
			changed = append(changed, name)
		}
	}
	if len(changed) > 0 {
		g.prepareRebalance(wiretext.PartitionsChanged(slices.Min(changed)))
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
	g.protocol = ""
	g.kind.onEmpty()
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
	needed := !g.keep.ending && (valuable && g.kept() || g.shard.Now().Age(g.lastUsed) < retention.Milliseconds())
	if inUse || needed || holdsBacklog(config.Image(), g.name, g.offsets) {
		g.overdue = 0
		return
	}
	// A wall clock that is wrong for a while must not cost the offsets.
	now := g.shard.Now().Mono
	g.overdue = cmp.Or(g.overdue, now)
	if now-g.overdue+expiryInterval < retention/30 || g.awaitsNotices() {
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
