package coord

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// The tables in which a recovery of the quorum leaves what it knew.
const (
	// recoveriesTable has the metadata version of each recovery, oldest first.
	recoveriesTable = "recoveries"
	// recoveredTopicsTable has the number of partitions by "version/topic id".
	recoveredTopicsTable = "recovery.topics"
	// baselineTable has a baseline by PartitionID.String, until the next election.
	baselineTable = "recovery.baselines"

	// ArchiveCheckTable lists, by PartitionID.String, the partitions whose uploads
	// the recovered metadata may have missed. A leader would assign their offsets again,
	// so only an unclean election is held until tiered storage has deleted the item.
	// Its value is the metadata version (i64) of the latest earlier recovery that the partition
	// has come through, or 0. What the store got before that is either in the pointer or given up.
	// The leader epoch (i32) that the recovered metadata had may follow.
	ArchiveCheckTable = "recovery.archives"
)

// A baseline is what recovered metadata knew of a partition of which only some surviving
// replicas were in sync.
type baseline struct {
	epoch  wire.Epoch
	inSync []wire.NodeID
}

func (b *baseline) code(c *codec) {
	codeInt(c, &b.epoch)
	codeList(c, &b.inSync, codeInt)
}

func (i *Image) baseline(id wire.PartitionID) (b baseline, ok bool) {
	item, ok := i.Get(baselineTable, id.String())
	if ok {
		b.code(&codec{in: wire.NewReader(item.Value)})
	}
	return b, ok
}

// noteRecovery fills the tables from the state before a recovery.
func (d *draft) noteRecovery(lost []wire.NodeID) {
	previous := wire.Append64(nil, int64(0))
	for item := range d.Items(recoveriesTable, "") {
		previous = item.Value
	}
	d.setItem(Op{Table: recoveriesTable, Key: fmt.Sprintf("%020d", d.version), Value: wire.Append64(nil, d.version)})
	for t := range d.AllTopics() {
		d.setItem(Op{Table: recoveredTopicsTable, Key: fmt.Sprintf("%d/%d", d.version, t.ID), Value: wire.Append32(nil, int32(len(t.States)))})
		mayBeTiered := t.Config.Tiered || !t.Internal() || t.ID == AuditTopic // it may have missed tier=on
		for n, p := range t.States {
			key := t.partitionID(n).String()
			if _, pending := d.Get(ArchiveCheckTable, key); mayBeTiered && !pending {
				value := wire.Append32(slices.Clip(previous), p.LeaderEpoch)
				d.setItem(Op{Table: ArchiveCheckTable, Key: key, Value: value})
			}
			b := baseline{p.LeaderEpoch, without(with(with(p.ISR, p.ELR...), p.LastKnown...), lost...)}
			if 0 < len(b.inSync) && len(b.inSync) < len(without(p.Replicas, lost...)) {
				var c codec
				b.code(&c)
				d.setItem(Op{Table: baselineTable, Key: key, Value: c.out})
			}
		}
	}
}

// forgetRecoveries deletes what recoveries noted about t. Tiered storage empties ArchiveCheckTable.
func (d *decision) forgetRecoveries(t *Topic) {
	recoveries := slices.Collect(d.image.Items(recoveriesTable, ""))
	if len(recoveries) == 0 {
		return
	}
	for _, item := range recoveries {
		d.forgetItem(recoveredTopicsTable, fmt.Sprintf("%d/%d", wire.NewReader(item.Value).I64(), t.ID))
	}
	for n := range t.States {
		d.forgetItem(baselineTable, t.partitionID(n).String())
	}
}

func (d *decision) forgetItem(table, key string) {
	if _, ok := d.image.Get(table, key); ok {
		d.emit(itemSet{Op{Table: table, Key: key, Delete: true}})
	}
}

// MissedRecovery returns nil unless the quorum was recovered since node last registered.
// The function reports whether the first such recovery knew a partition.
func (i *Image) MissedRecovery(node wire.NodeID) (knew func(wire.PartitionID) bool) {
	b := i.Broker(node)
	for item := range i.Items(recoveriesTable, "") {
		if version := wire.NewReader(item.Value).I64(); b == nil || b.Epoch <= version {
			return func(id wire.PartitionID) bool {
				count, _ := i.Get(recoveredTopicsTable, fmt.Sprintf("%d/%d", version, id.Topic))
				return id.Partition < wire.NewReader(count.Value).I32()
			}
		}
	}
	return nil
}

// BeyondBaseline reports whether recovered metadata has not seen the end of a leader epoch.
// A log that ends in it may have superseded the ElectionBaseline, and counts in full.
func (i *Image) BeyondBaseline(id wire.PartitionID, epoch wire.Epoch) bool {
	b, ok := i.baseline(id)
	return ok && epoch >= b.epoch
}

// SurvivingEpoch returns the newest leader epoch in the surviving logs of a partition that
// awaits its election after a recovery. ok is false until all have reported. A sole replica
// does not report, so its log may have any epoch.
func (i *Image) SurvivingEpoch(id wire.PartitionID) (_ wire.Epoch, ok bool) {
	p := i.Partition(id)
	survivors := filter(p.Replicas, func(n wire.NodeID) bool { return i.Broker(n) != nil && !i.Broker(n).Lost() })
	if len(p.Replicas) == 1 && len(survivors) == 1 {
		return p.LeaderEpoch, true
	}
	longest, _ := p.longestOf(survivors, i.Broker)
	return longest.epoch, !slices.ContainsFunc(survivors, func(n wire.NodeID) bool { return p.awaits(n, i.Broker(n)) })
}

func (x *transition) awaitsArchive() bool {
	_, listed := x.d.image.Get(ArchiveCheckTable, x.id.String())
	return listed && !x.unclean
}

// endRecovery deletes the items that were for the election.
func (x *transition) endRecovery() {
	for _, table := range []string{baselineTable, ArchiveCheckTable} {
		x.d.forgetItem(table, x.id.String())
	}
}
