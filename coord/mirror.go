package coord

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A MirrorRole says who may write a topic.
type MirrorRole uint8

// The roles. Users may switch between the first two; only MirrorTopic begins or
// ends the third, because the logs must be prepared for that.
const (
	MirrorNone      MirrorRole = iota // clients
	MirrorSealed                      // no one; open transactions still end
	MirrorTarget                      // a mirror
	MirrorRestoring                   // the restore of a backup, by ImportTopic; no one reads it either
)

// KeyMirrorRole is the topic setting that holds the role.
const KeyMirrorRole = "mirror.role"

var errMirrorRole = wire.Errorf(wire.CodeInvalidSetting, "mirror.role=target is set by `teralog mirror create` and ended by `teralog mirror promote`")

// RewindTable holds the records that failback has voided, by "topic id/partition".
const RewindTable = "mirror.rewinds"

// CutTable holds, for each promoted topic, the cut on which it has landed.
const CutTable = "mirror.cuts"

// DoubtTable holds the copies of compacted Kafka partitions that may have missed a tombstone, by
// "topic id/partition". A value is the offset up to which that must be checked.
const DoubtTable = "mirror.doubts"

// LostTailTable holds the ranges that copies have given up because their source had lost them.
const LostTailTable = "mirror.tails"

// MirrorTopic makes a topic the target of a mirror, or with Promote an ordinary
// topic again. Every partition gets a new leader epoch. It also
// rewinds a topic that is a target already, if Link is an item of CutTable, DoubtTable
// or LostTailTable. Then a negative offset leaves its partition as it is.
type MirrorTopic struct {
	ID      wire.TopicID // 0: create the topic
	Promote bool
	Rewind  []wire.Offset // if not empty: each partition's records from there on are void

	Name        string // these four as in CreateTopic
	Partitions  int32  // with Rewind, if not 0: growths beyond that many are void too
	Replication int16
	Settings    []wire.Setting

	If   []Op // the command fails with CONFLICT unless each item has the version Expect, or is Absent
	Link Op   // is applied in the same entry, as are those of If that have a Value
}

func (c MirrorTopic) decide(d *decision) error {
	for _, op := range c.If {
		if item, _ := d.image.Get(op.Table, op.Key); cmp.Or(item.Version, Absent) != op.Expect {
			return wire.Errorf(wire.CodeConflict, "%s %.80q has changed", op.Table, op.Key)
		}
		if len(op.Value) > 0 {
			if err := d.put(op); err != nil {
				return err
			}
		}
	}
	if err := d.put(c.Link); err != nil {
		return err
	}
	if c.ID == 0 {
		return CreateTopic{Name: c.Name, Partitions: c.Partitions, Replication: c.Replication, Settings: c.withRole(c.Settings)}.create(d, byMirror)
	}
	old, err := d.liveTopic(c.ID)
	continues := c.Link.Table == LostTailTable // the voided offsets are copied again
	lands := continues || c.Link.Table == CutTable || c.Link.Table == DoubtTable
	switch {
	case err != nil:
		return err
	case old.Config.Mirror == MirrorRestoring:
		return errRestoring(old)
	case old.Internal() || (c.Promote || lands) != (old.Config.Mirror == MirrorTarget) || len(c.Rewind) > 0 && len(c.Rewind) != len(old.States):
		return wire.Errorf(wire.CodeConflict, "topic %s has changed", old.Name)
	}
	t, settings := *old, c.withRole(old.Settings)
	inherited := d.image.defaultsFor(old, settings)
	if err := t.configure(pinned(old.Config, settings, inherited), inherited...); err != nil {
		return err
	}
	d.emit(alteration(&t, t.PurgeAt))
	if old.Config.Mirror != MirrorTarget {
		d.keepProtections(old)
	}
	for n, offset := range c.Rewind {
		if lands && offset < 0 {
			continue
		}
		value := wire.Append64(wire.Append32(nil, t.States[n].LeaderEpoch+1), offset)
		if lands && !continues {
			value = wire.Append64(value, offset) // see RewindRestart
		}
		if err := d.put(Op{Table: RewindTable, Key: rewindKey(t.partitionID(n)), Value: value}); err != nil {
			return err
		}
	}
	if len(c.Rewind) > 0 && 0 < c.Partitions && int(c.Partitions) < len(t.States) {
		d.emit(growthsVoided{t.ID, c.Partitions})
	}
	if !continues {
		d.setPendingFences(&t)
	}
	d.renewEpochs(&t)
	if txns := d.image.TopicByID(TransactionsTopic); txns != nil && len(c.Rewind) > 0 && !lands {
		// A coordinator that has not heard of the rewind would commit voided records.
		// It fails to confirm its leadership as soon as one of its followers has.
		d.renewEpochs(txns)
	}
	d.result.Topic = t.ID
	return nil
}

// renewEpochs starts a new leader epoch in each partition of t that has a leader.
func (d *decision) renewEpochs(t *Topic) {
	for n := range t.States {
		d.renewEpoch(t, n)
	}
}

func (d *decision) renewEpoch(t *Topic, n int) {
	x := d.begin(t, n)
	x.resetProgress()
	x.finish()
}

func (c MirrorTopic) withRole(settings []wire.Setting) []wire.Setting {
	if settings = withoutSetting(settings, KeyMirrorRole); c.Promote {
		return settings
	}
	return append(slices.Clip(settings), wire.Setting{Key: KeyMirrorRole, Value: "target"})
}

func rewindKey(id wire.PartitionID) string { return fmt.Sprintf("%d/%d", id.Topic, id.Partition) }

// Rewind returns which records of a partition failback has voided: those from
// offset on that were written before the leader epoch. The epoch is 0 if none are.
func (i *Image) Rewind(id wire.PartitionID) (epoch wire.Epoch, offset wire.Offset) {
	item, ok := i.Get(RewindTable, rewindKey(id))
	if !ok {
		return 0, 0
	}
	r := wire.NewReader(item.Value)
	return wire.Epoch(r.I32()), wire.Offset(r.I64())
}

// RewindRestart returns where a replica begins anew if it has deleted records beyond the offset of Rewind.
// After a failback that is 0, and the mirror copies the partition afresh. A promoted copy
// has no source left, and must keep its offsets.
func (i *Image) RewindRestart(id wire.PartitionID) wire.Offset {
	item, _ := i.Get(RewindTable, rewindKey(id))
	const rewindBytes = 4 + 8 // the epoch and the offset
	if len(item.Value) <= rewindBytes {
		return 0
	}
	return wire.Offset(wire.NewReader(item.Value[rewindBytes:]).I64())
}

// RewoundSince reports whether a failback after the given version of RewindTable
// has rewound any of the partitions.
func (i *Image) RewoundSince(ids []wire.PartitionID, version int64) bool {
	return slices.ContainsFunc(ids, func(id wire.PartitionID) bool {
		item, ok := i.Get(RewindTable, rewindKey(id))
		return ok && item.Version > version
	})
}
