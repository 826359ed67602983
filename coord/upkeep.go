package coord

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

const (
	// upkeepInterval is the shortest time between two passes, and
	// idleUpkeepInterval the longest.
	upkeepInterval     = 250 * time.Millisecond
	idleUpkeepInterval = 10 * time.Second

	// preferredDelay is how long a preferred leader must be in sync before it
	// leads again. The delay doubles, up to maxRelapses times, whenever the broker
	// drops out within relapseWindow of getting leadership back.
	preferredDelay = 30 * time.Second
	relapseWindow  = 10 * time.Minute
	maxRelapses    = 5

	// returnGap is the least time between two passes that return leadership. A broker catches up partition
	// by partition, and a steady stream of new leaders would void every cut that a mirror takes meanwhile.
	returnGap = 5 * time.Second

	never = time.Duration(math.MaxInt64)
)

// upkeep is the command that the controller gives itself. It returns leadership
// to preferred leaders, replaces lost directories, empties and removes
// decommissioned brokers, raises the replication of topics that have no chosen one, ends dated holds and
// empties the trash. All of that follows from the image, so a new controller carries on
// where the old one stopped; only the timers start again.
type upkeep struct {
	version wire.Offset   // of the image in the last pass
	last    time.Duration // when that was
	next    time.Duration // when a timer expires

	seen      *Image         // in the last pass
	unsettled []wire.TopicID // need the next pass even if they do not change

	inSyncSince map[wire.PartitionID]time.Duration // of preferred leaders that do not lead
	returns     map[wire.NodeID]comeback
	returnedAt  time.Duration // of the last pass that returned leadership

	evacuateAt map[wire.NodeID]time.Duration // of the brokers that are being decommissioned
}

// A comeback is the last time a broker got leadership back.
type comeback struct {
	at       time.Duration // never once it has dropped out again
	of       wire.PartitionID
	relapses int
}

func (u *upkeep) due(i *Image, now time.Duration) bool {
	return i.level >= feature.MinLevel && now-u.last >= upkeepInterval && (i.version != u.version || now >= u.next)
}

func (u *upkeep) decide(d *decision) error {
	u.version, u.last, u.next = d.image.version, d.now.Mono, d.now.Mono+idleUpkeepInterval
	u.noteRelapses(d)
	waiting := u.inSyncSince
	u.inSyncSince = map[wire.PartitionID]time.Duration{}
	leaving := d.removeDecommissioned()
	overdue := u.overdue(d, leaving)
	recovered := d.image.TableVersion(ArchiveCheckTable) > 0
	anyDemoted := cow.Len(d.image.table(demotionTable).items) > 0 // new partitions start without regard to that
	for _, t := range u.candidates(d.image) {
		before := len(d.records)
		if before >= MaxBatch || t.Trashed() || t.Internal() || t.Config.HoldUntil != 0 || t.dueMinISR() != t.Config.MinISR {
			u.revisit(t)
		}
		if before < MaxBatch && u.tendTopic(d, t) {
			continue
		}
		for n, p := range t.States {
			if recovered && p.comparesLogs() {
				if u.revisit(t); len(d.records) < MaxBatch {
					d.begin(t, n).finish() // it may have left ArchiveCheckTable
				}
			}
			settled := p.Leader == d.preferred(t, p.Replicas) && len(p.ISR) == len(p.Replicas) && !anyDemoted
			assigned := func(n wire.NodeID) bool { return slices.Contains(p.Assigned(), n) }
			if p.Leader == wire.NoNode || settled && !slices.ContainsFunc(leaving, assigned) {
				continue
			}
			u.revisit(t)
			x := d.begin(t, n)
			u.preferLeader(x, waiting)
			if len(d.records) < MaxBatch { // the rest follows in the next pass
				x.replaceLostDirs()
				if slices.ContainsFunc(overdue, assigned) {
					x.evacuate(t)
				}
				x.finish()
			}
		}
	}
	return nil
}

// candidates returns the topics that a pass must look at, in order of id: those that have changed or are
// unsettled, and all after a change of a broker. i is a published image, since a pass is the first of its entry.
func (u *upkeep) candidates(i *Image) (topics []*Topic) {
	old, ids := u.seen, u.unsettled
	u.seen, u.unsettled = i, nil
	if old == nil || old.level != i.level || !slices.Equal(old.Brokers(), i.Brokers()) ||
		old.TableVersion(demotionTable) != i.TableVersion(demotionTable) {
		return slices.Collect(i.AllTopics())
	}
	for before, after := range i.TopicChanges(old) {
		ids = append(ids, cmp.Or(after, before).ID)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if t := i.TopicByID(id); t != nil {
			topics = append(topics, t)
		}
	}
	return topics
}

func (u *upkeep) revisit(t *Topic) {
	if n := len(u.unsettled); n == 0 || u.unsettled[n-1] != t.ID {
		u.unsettled = append(u.unsettled, t.ID)
	}
}

// removeDecommissioned removes the leaving brokers that have neither replicas
// nor a vote, and returns the others, and the witnesses that have replicas.
func (d *decision) removeDecommissioned() (leaving []wire.NodeID) {
	voters := nodesOf(slices.Concat(d.members.Voters, d.members.Outgoing))
	for b := range cow.Values(d.image.brokers) {
		switch {
		case b.Witness() && d.image.Load(b.Node).Replicas > 0:
			leaving = append(leaving, b.Node)
		case !b.Leaving:
		case d.image.Load(b.Node).Replicas > 0 || slices.Contains(voters, b.Node):
			leaving = append(leaving, b.Node)
		default:
			if slices.Contains(d.image.voters, b.Node) {
				d.emit(votersSet{d.keepUnreplaced(d.wantedVoters())})
			}
			if !d.demotion(b.Node).IsZero() {
				d.storeDemotion(b.Node, Demotion{})
			}
			d.emit(brokerRemoved{b.Node})
		}
	}
	return leaving
}

// overdue returns the leaving brokers whose Options.EvacuationDelay has passed. A witness has none.
func (u *upkeep) overdue(d *decision, leaving []wire.NodeID) (nodes []wire.NodeID) {
	before := u.evacuateAt
	u.evacuateAt = map[wire.NodeID]time.Duration{}
	for _, node := range leaving {
		at := cmp.Or(before[node], d.now.Mono+d.evacuationDelay)
		u.evacuateAt[node] = at
		if d.now.Mono >= at || d.broker(node).Witness() {
			nodes = append(nodes, node)
		} else {
			u.next = min(u.next, at)
		}
	}
	return nodes
}

// evacuate starts to move the partition off leaving brokers. If no broker can
// take it now, a later pass tries again.
func (x *transition) evacuate(t *Topic) {
	before := x.Partition
	if target, err := x.d.replaceLeaving(t, x.old); err != nil || x.startOwnMove(target) != nil {
		x.Partition = before
	}
}

// tendTopic makes the change that is due for the whole topic, and reports
// whether there was one.
func (u *upkeep) tendTopic(d *decision, t *Topic) bool {
	if t.Trashed() {
		period := t.Config.TrashPeriod
		left := period - time.Duration(d.now.Age(t.PurgeAt-period.Milliseconds()))*time.Millisecond
		if left <= 0 {
			d.deleteTopic(t)
			return true
		}
		u.next = min(u.next, d.now.Mono+left)
	}
	if u.tendHold(d, t) || d.image.GrowsReplicas(t) && u.maybeGrow(d, t) {
		return true
	}
	minISR := t.dueMinISR()
	if minISR == t.Config.MinISR {
		return false
	}
	adjusted := *t
	adjusted.Config.MinISR, adjusted.Settings = minISR, withMinISR(t.Settings, minISR)
	return d.alter(&adjusted, 0) == nil
}

func (u *upkeep) noteRelapses(d *decision) {
	for node, c := range u.returns {
		switch p := d.image.Partition(c.of); {
		case d.broker(node) == nil || c.at != never && d.now.Mono-c.at > relapseWindow:
			delete(u.returns, node)
		case c.at != never && p != nil && (!p.InSync(node) || d.demotion(node).NoClients || d.asFollower(p, node) < fit):
			u.returns[node] = comeback{at: never, relapses: min(c.relapses+1, maxRelapses)}
		}
	}
}

// preferLeader elects the preferred leader once it has been in sync long enough.
func (u *upkeep) preferLeader(x *transition, waiting map[wire.PartitionID]time.Duration) {
	node, now := x.best(x.ISR), x.d.now.Mono
	if x.Leader == node || len(x.Target) > 0 || node != x.d.preferred(x.topic(), x.Replicas) && !x.nearer(node, x.Leader) {
		return
	}
	since, ok := waiting[x.id]
	if !ok {
		since = now
	}
	u.inSyncSince[x.id] = since
	relapses := u.returns[node].relapses
	due := since + preferredDelay<<relapses
	if now != u.returnedAt {
		due = max(due, u.returnedAt+returnGap)
	}
	if now < due {
		u.next = min(u.next, due)
		return
	}
	if u.returns == nil {
		u.returns = map[wire.NodeID]comeback{}
	}
	u.returns[node], u.returnedAt = comeback{now, x.id, relapses}, now
	x.handOver(node)
}
