package coord

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// AlterTopic changes a topic's settings, its replication factor, or both. A new
// replication factor starts a move for each partition, as Reassign does.
type AlterTopic struct {
	Request      wire.UUID // as in CreateTopic
	ID           wire.TopicID
	Set          []wire.Setting
	Unset        []string // keys that return to their defaults
	Replication  int16    // 0: unchanged
	ValidateOnly bool
}

func (c AlterTopic) requestID() wire.UUID { return c.Request }

func (c AlterTopic) decide(d *decision) error {
	old, err := d.liveTopic(c.ID)
	if err != nil {
		return err
	}
	if c, err = c.releaseByUnset().noteOverrides(d, old); err != nil {
		return err
	}
	t, err := c.altered(d.image, old)
	if err != nil {
		return err
	}
	requested := c.Request != wire.UUID{} // else a mirror or a recovery copies the settings
	if err := cmp.Or(t.checkBacklog(old.Config.BacklogBytes), t.checkDedupName(), t.checkHold(old.Config.HoldUntil, requested, d.now)); err != nil {
		return err
	}
	if requested && t.Config.queues != old.Config.queues {
		return wire.Errorf(wire.CodeInvalidSetting, "the brokers maintain backlog.queues; with backlog.strict=expire, retention ignores it")
	}
	if t.Config.DelayTarget != old.Config.DelayTarget {
		if err := d.image.checkDelayTarget(t, len(t.States)); err != nil {
			return err
		}
	}
	if c.Replication != 0 || t.Config.Pool != old.Config.Pool {
		if err := d.placement(t).checkReplication(cmp.Or(int(c.Replication), t.Replication())); err != nil {
			return err
		}
	}
	err = d.alter(t, int(c.Replication))
	if err == nil && requested && old.Config.HoldUntil == 0 {
		err = d.startHold(t)
	}
	if c.ValidateOnly {
		d.records = nil
	}
	return err
}

// Replication returns the fewest replicas that a partition of t has, not
// counting those that a move is adding or removing.
func (t *Topic) Replication() int {
	fewest := MaxReplicas
	for _, p := range t.States {
		fewest = min(fewest, len(p.Assigned()), len(p.Replicas)-len(p.Adding))
	}
	return fewest
}

// checkInternalSetting refuses the settings that an internal topic depends on.
func checkInternalSetting(t *Topic, key string) error {
	family, _, _ := strings.Cut(key, ".")
	switch {
	case !t.Internal(), key == keyMinISR, key == KeyMinRacks, t.ID == AuditTopic && family == "retention":
		return nil
	case t.ID == AuditTopic && (key == KeyHold || key == KeyHoldUntil):
		return nil
	case t.ID == AuditTopic && (family == "tier" || family == "local" || family == "segment"):
		return nil
	}
	return wire.Errorf(wire.CodeInvalidSetting, "%s of the internal topic %s cannot be changed", key, t.Name)
}

// altered returns a copy of old with the new settings.
func (c AlterTopic) altered(image *Image, old *Topic) (*Topic, error) {
	set := CanonicalSettings(c.Set)
	keys := changedKeys(set, c.Unset)
	kept, err := withoutKeys(old.Settings, keys)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if err := checkInternalSetting(old, key); err != nil {
			return nil, err
		}
	}
	t, settings := *old, slices.Concat(kept, set)
	replication := min(old.Replication(), cmp.Or(max(int(c.Replication), 0), MaxReplicas))
	t.chosenReplicas = t.chosenReplicas || c.Replication != 0
	t.chosenMinISR = hasSetting(set, keyMinISR) || old.chosenMinISR && hasSetting(kept, keyMinISR)
	if !hasSetting(settings, keyMinISR) {
		settings = withMinISR(settings, wantedMinISR(settings, t.inherited, replication))
	}
	if t.Config, t.Settings, err = image.acceptSettings(settings, t.inherited...); err != nil {
		return nil, err
	}
	switch {
	case (old.Config.Mirror == MirrorRestoring) != (t.Config.Mirror == MirrorRestoring):
		return nil, errRestoringRole
	case (old.Config.Mirror == MirrorTarget) != (t.Config.Mirror == MirrorTarget):
		return nil, errMirrorRole
	case old.Config.Tiered && !t.Config.Tiered:
		return nil, wire.Errorf(wire.CodeInvalidSetting, "tier cannot be turned off: older records of %s may exist only in the tier", t.Name)
	case t.Config.MinISR > int64(replication) && t.Config.MinISR <= int64(c.Replication):
		return nil, wire.Errorf(wire.CodeInvalidSetting, "min.insync.replicas=%d would stop writes until the new replicas are in sync; raise the replication factor first", t.Config.MinISR)
	}
	return &t, checkMinISR(t.Config.MinISR, replication)
}

// alter records the settings of t, a changed copy of a topic, and moves each
// partition to that many replicas unless replication is 0.
func (d *decision) alter(t *Topic, replication int) error {
	d.emit(alteration(t, t.PurgeAt))
	old := d.image.TopicByID(t.ID).Config
	for n, p := range t.States {
		x := d.begin(t, n)
		if t.Config.MinISR != old.MinISR {
			// Eligibility rests on the old value having stopped the high watermark.
			// Without a leader, or in too few racks, it stands still under any value.
			if x.PartitionEpoch++; x.Leader != wire.NoNode && d.image.Spans(x.ISR, x.topic().MinRacks(p)) {
				x.ELR, x.LastKnown = nil, with(x.LastKnown, x.ELR...)
			}
		}
		if t.Config.Held() && !old.Held() || t.Config.namesMoreGroups(old) {
			x.resetProgress() // the new epoch fences the trims and the expiry of objects that are under way
		}
		if replication != 0 && replication != len(p.Assigned()) {
			if err := x.resize(t, replication); err != nil {
				return err
			}
		}
		if err := x.checkMinRacks(old.MinRacks); err != nil {
			return err
		}
		x.finish()
	}
	return nil
}

// resize starts a move to count replicas. It drops replicas that are out of sync
// first, then those that share a rack, then the last ones.
func (x *transition) resize(t *Topic, count int) error {
	target, err := x.d.placement(t).extend(x.Assigned(), count)
	if err != nil {
		return err
	}
	for len(target) > count {
		worst, highest := wire.NoNode, 0
		for _, node := range target {
			score := 2 * MaxReplicas
			if x.InSync(node) && x.d.inLeaderRack(t, node) && node == x.d.preferred(t, target) {
				score = 0
			} else if x.InSync(node) {
				score = x.d.image.inRack(target, x.d.broker(node).Rack)
			}
			if score >= highest {
				worst, highest = node, score
			}
		}
		target = without(target, worst)
	}
	return x.startOwnMove(target)
}

// AddPartitions grows a topic to Total partitions, and fences the old routing
// of keys; see wire.Growth.
type AddPartitions struct {
	Request      wire.UUID // as in CreateTopic
	ID           wire.TopicID
	Total        int32
	ValidateOnly bool
	Placement    *Placement // nil: the controller chooses
}

func (c AddPartitions) requestID() wire.UUID { return c.Request }

func (c AddPartitions) code(f *codec) Command {
	codeUUID(f, &c.Request)
	codeInt(f, &c.ID)
	codeInt(f, &c.Total)
	codeBool(f, &c.ValidateOnly)
	return c
}

func (c AddPartitions) decide(d *decision) error {
	t, err := d.liveTopic(c.ID)
	switch {
	case err != nil:
		return err
	case t.Internal():
		return invalid("the internal topic %s has a fixed number of partitions", t.Name)
	case t.Config.Mirror == MirrorRestoring:
		return errRestoring(t)
	case int(c.Total) <= len(t.States) || c.Total > MaxTopicPartitions:
		return invalid("%s has %d partitions; the new total must be above that and at most %d, not %d", t.Name, len(t.States), MaxTopicPartitions, c.Total)
	}
	more := int(c.Total) - len(t.States)
	if err := cmp.Or(d.checkCapacity(more), d.image.checkDelayTarget(t, int(c.Total))); err != nil {
		return err
	}
	states, err := d.placement(t).place(more, len(t.States[0].Assigned()), c.Placement)
	if err != nil || c.ValidateOnly {
		return err
	}
	growth := pendingGrowth(len(t.States))
	if t.Config.Mirror != MirrorTarget { // else see CopyFence
		for n, p := range t.States {
			growth.Epochs[n] = p.LeaderEpoch + 1 // or that of its next leader
		}
		d.renewEpochs(t)
	}
	d.emit(topicGrown{t.ID, growth})
	for n, p := range states {
		if d.image.TableVersion(recoveriesTable) > 0 { // a lost quorum may have added it too, and its readers must notice
			p.LeaderEpoch = t.States[0].LeaderEpoch
		}
		d.emit(partitionSet{t.partitionID(len(t.States) + n), p})
	}
	return nil
}
