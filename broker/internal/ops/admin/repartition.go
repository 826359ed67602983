package admin

import (
	"cmp"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// CheckRepartition calls done with an error if a user's command leaves a compacted topic with records from
// before its partitions were added, by adding them or by turning compaction on. Keys have moved then, and no
// later value or tombstone could replace what they leave behind. It also refuses to add partitions to a topic
// with dedup.header, where a key that has moved would miss its originals. outcome is the image whose topic
// settings apply, or nil for those that follow from cmd.
func (s *Topics) CheckRepartition(outcome *coord.Image, cmd coord.Command, done func(error)) {
	if as, ok := cmd.(coord.As); ok {
		cmd = as.Command
	}
	image := s.Node.Image()
	var t *coord.Topic
	var hasGrown bool
	switch c := cmd.(type) {
	case coord.AddPartitions:
		if old := image.TopicByID(c.ID); old != nil && int(c.Total) > len(old.States) { // else a retry or a mistake, which the controller tells apart
			t = old
		}
	case coord.AlterTopic:
		if old := image.TopicByID(c.ID); old != nil && len(old.Growths) > 0 && !old.Config.Cleanup.Compacts() {
			t, hasGrown = old, true
		}
		if t != nil && outcome == nil {
			c.ValidateOnly = false
			outcome, _ = image.Preview(c, s.Node.Now()) // the controller reports the error
		}
	}
	if t == nil || image.Level() < feature.SafeTopicDefaults {
		done(nil)
		return
	}
	planned := cmp.Or(outcome, image).TopicByID(t.ID)
	if planned != nil && !hasGrown && planned.Config.DedupHeader != "" && t.Config.DedupHeader != "" {
		done(wire.Errorf(wire.CodeInvalidRequest, "topic %s has %s, and more partitions would move keys away from their earlier records, "+
			"so that repeats of those were stored; unset it first, and set it again afterwards", t.Name, coord.KeyDedupHeader))
		return
	}
	if planned == nil || !planned.Config.Cleanup.Compacts() || planned.Config.AllowsRepartition {
		done(nil)
		return
	}
	s.describePartitions(image, appendPartitionIDs(nil, t), hasGrown, describeTimeout, func(all []wire.PartitionDescription) {
		done(checkEmpty(t.Name, hasGrown, all))
	})
}

// checkEmpty returns an error unless every partition is known to have no records in the way.
func checkEmpty(topic string, hasGrown bool, partitions []wire.PartitionDescription) (err error) {
	problem := "is compacted and has records, so with more partitions"
	if hasGrown {
		problem = "has records from before it gained partitions, so with compaction"
	}
	for _, p := range partitions {
		if p.Code != wire.CodeOK {
			err = wire.Errorf(wire.CodeBusy, "compaction of topic %s needs to know the records of partition %d, whose leader has not responded (%v); try again", topic, p.Partition, p.Code)
		} else if p.End > p.Start {
			return wire.Errorf(wire.CodeInvalidRequest, "topic %s %s, changed and deleted keys would keep their old values; "+
				"copy it to a new topic, or set %s=allow", topic, problem, coord.KeyRepartition)
		}
	}
	return err
}
