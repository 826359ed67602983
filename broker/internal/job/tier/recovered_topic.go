package tier

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// examine is missedChange until a topic has none left.
func (j *janitor) examine(image *coord.Image, c archiveCheck) (coord.Command, error) {
	topic := image.TopicByID(c.id.Topic)
	if _, done := j.examined.Load(c.id.Topic); done || topic == nil || topic.Trashed() || j.tier.Store == nil {
		return nil, nil
	}
	change, err := j.tier.missedChange(image, topic, c.since)
	if change == nil && err == nil {
		j.examined.Store(topic.ID, true)
	}
	return change, err
}

// missedChange returns the next command that a recovered topic needs to serve and keep what
// its heads describe, or nil. since is as in archiveCheck.
func (t *Tier) missedChange(image *coord.Image, topic *coord.Topic, since wire.Offset) (coord.Command, error) {
	h, id, err := t.newestOfTopic(topic)
	if err != nil || h.partitions == 0 {
		return nil, err
	}
	c := archiveCheck{id: id, since: since}
	if item, ok := image.Get(coord.ArchiveCheckTable, id.String()); ok {
		c = readCheck(item)
	}
	if abandoned, err := c.abandoned(image, h); abandoned || err != nil {
		return nil, err
	}
	if set := missedSettings(&topic.Config, h.settings, t.Now()); len(set) > 0 {
		return coord.AlterTopic{ID: topic.ID, Set: set}, nil
	}
	if h.partitions <= len(topic.States) {
		return nil, nil
	}
	var put coord.Put // first, so that no leader sees its partition without the pointer
	for n := len(topic.States); n < h.partitions && len(put.Ops) < maxCatchUpOps; n++ {
		id.Partition = int32(n)
		if _, version := lookup(image, id); version != coord.Absent {
			continue
		}
		op, err := t.recoveredPointer(image, archiveCheck{id: id, since: since})
		if err != nil && !unreadable(err) {
			return nil, err
		}
		if !op.Delete {
			put.Ops = append(put.Ops, op)
		}
	}
	if len(put.Ops) > 0 {
		return put, nil
	}
	return coord.AddPartitions{ID: topic.ID, Total: int32(h.partitions)}, nil
}

// newestOfTopic returns the readable head with the latest metadata, and its partition.
// The head is zero if there is none.
func (t *Tier) newestOfTopic(topic *coord.Topic) (newest head, id wire.PartitionID, _ error) {
	prefix := topicPrefix(topic.Name) + t.source(topic.ID) + "/"
	for o, err := range t.Store.List(t.ctx, prefix) {
		if err != nil {
			return newest, id, err
		}
		var partition int32
		var generation, version wire.Offset
		_, err := fmt.Sscanf(o.Key[len(prefix):], "%d/%d-%d"+headSuffix, &partition, &generation, &version)
		if err != nil || version <= newest.version {
			continue
		}
		if h, err := t.getHead(o); err == nil {
			newest, id = h, wire.PartitionID{Topic: topic.ID, Partition: partition}
		} else if !unreadable(err) {
			return newest, id, err
		}
	}
	return newest, id, nil
}

// missedSettings returns those of a head's settings that turn tiering on, or keep records longer than c does.
func missedSettings(c *coord.TopicConfig, stored []wire.Setting, now mem.Now) (set []wire.Setting) {
	longer := func(limit, current int64) bool { return current > 0 && (limit <= 0 || limit > current) }
	for _, known := range coord.TopicSettings() {
		s := wire.Setting{Key: known.Key, Value: known.Default}
		if i := slices.IndexFunc(stored, func(given wire.Setting) bool { return given.Key == s.Key }); i >= 0 {
			s = stored[i]
		}
		missed := false
		switch s.Key {
		case "tier", "local.retention.age", "local.retention.bytes", "cleanup.policy":
			missed = !c.Tiered && !slices.Contains(c.Settings(), s)
		case "retention.age":
			age, _ := units.ParseDuration(s.Value) // 0 for "none"
			missed = longer(int64(age), int64(c.RetentionAge))
		case "retention.bytes":
			size, _ := units.ParseSize(s.Value)
			missed = longer(size, c.RetentionBytes)
		case coord.KeyHold:
			missed = s.Value == "on" && !c.Hold
		case coord.KeyHoldUntil:
			missed = c.ExtendedBy(s.Value, now)
		}
		if missed {
			set = append(set, s)
		}
	}
	return set
}
