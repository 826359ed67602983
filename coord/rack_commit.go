package coord

import (
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// KeyMinRacks is the topic setting, and cluster default, behind TopicConfig.MinRacks.
const KeyMinRacks = "min.insync.racks"

// CanCommit reports whether partition p of t could commit records with isr as its in-sync
// replicas: whether they satisfy both min.insync.replicas and min.insync.racks.
func (i *Image) CanCommit(t *Topic, p *Partition, isr []wire.NodeID) bool {
	return len(isr) >= int(t.Config.MinISR) && i.Spans(isr, t.MinRacks(p))
}

// MinRacks returns how many racks must have a record of partition p before it is committed.
// A cluster default above the replication factor means one rack for each replica.
func (t *Topic) MinRacks(p *Partition) int {
	return t.minRacksOf(min(len(p.Assigned()), len(p.Replicas)-len(p.Adding)))
}

func (t *Topic) minRacksOf(replicas int) int { return min(int(t.Config.MinRacks), replicas) }

// Spans reports whether nodes satisfy a minimum of that many racks. Any nodes satisfy a minimum
// of one. Above that, a broker without a rack does not count, because it could be anywhere.
func (i *Image) Spans(nodes []wire.NodeID, racks int) bool {
	if racks <= 1 {
		return true
	}
	seen := make([]string, 0, MaxReplicas)
	for _, node := range nodes {
		if rack := i.Rack(node); rack != "" && !slices.Contains(seen, rack) {
			seen = append(seen, rack)
		}
	}
	return len(seen) >= racks
}

// Rack returns a broker's rack, or "" if it has none or is unknown. It changes only with a
// registration, which takes the broker out of every ISR.
func (i *Image) Rack(node wire.NodeID) string {
	if b := i.Broker(node); b != nil {
		return b.Rack
	}
	return ""
}

// canCommit is Image.CanCommit under the settings with which the transition began.
func (x *transition) canCommit(isr []wire.NodeID) bool {
	if mem.Mutant("eligibility ignores racks") {
		return len(isr) >= x.minISR
	}
	return x.d.image.CanCommit(x.t, &x.Partition, isr)
}

// checkSpan returns an error with that code if a partition of t could never commit on replicas.
func (i *Image) checkSpan(t *Topic, replicas []wire.NodeID, code wire.Code) error {
	racks := int(t.Config.MinRacks)
	if !hasSetting(t.Settings, KeyMinRacks) {
		racks = t.minRacksOf(len(replicas))
	}
	if i.Spans(replicas, racks) {
		return nil
	}
	return wire.Errorf(code, "with min.insync.racks=%d, a partition of %s could commit nothing on the nodes %v; "+
		"it needs replicas in %d racks (see `teralog node ls` and `teralog cluster rebalance`), or a lower value on the topic",
		t.Config.MinRacks, t.Name, replicas, racks)
}

// checkMinRacks returns why the partition cannot take a change of min.insync.racks from old.
func (x *transition) checkMinRacks(old int64) error {
	if x.t.Config.MinRacks < old {
		return x.checkLowering()
	}
	if x.t.Config.MinRacks == old || x.t.Trashed() {
		return nil
	}
	if err := x.d.image.checkSpan(x.t, x.Assigned(), wire.CodeInvalidSetting); err != nil {
		return err
	}
	if x.d.image.checkSpan(x.t, without(x.Replicas, x.Adding...), wire.CodeInvalidSetting) != nil {
		return wire.Errorf(wire.CodeInvalidSetting, "min.insync.racks=%d would stop writes to %s until its new replicas are in sync; "+
			"raise it after they have moved", x.t.Config.MinRacks, x.t.Name)
	}
	return nil
}

// applyMinRacks settles the partitions whose min.insync.racks changes with the cluster's
// defaults. It must be in the same entry: no image may let an ISR commit while it has an ELR.
func (d *decision) applyMinRacks(defaults []wire.Setting) error {
	for old := range d.image.AllTopics() {
		t := *old
		if err := t.configure(t.Settings, t.applicable(defaults, t.Settings)...); err != nil {
			return err
		}
		if t.Config.MinRacks == old.Config.MinRacks {
			continue
		}
		for n := range t.States {
			x := d.begin(&t, n)
			if err := x.checkMinRacks(old.Config.MinRacks); err != nil {
				return err
			}
			x.finish()
		}
	}
	return nil
}

// checkDefaultMinRacks returns an error unless new topics could have that default.
func (i *Image) checkDefaultMinRacks(racks int64) error {
	var hosts []wire.NodeID
	for b := range cow.Values(i.brokers) {
		if !b.Leaving && !b.Witness() {
			hosts = append(hosts, b.Node)
		}
	}
	if !i.Spans(hosts, int(racks)) {
		return wire.Errorf(wire.CodeInvalidSetting, "min.insync.racks=%d is above the number of racks that can hold replicas; start the brokers with --rack", racks)
	}
	return nil
}
