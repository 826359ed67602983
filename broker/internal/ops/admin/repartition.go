package admin

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// CheckRepartition calls done with an error if a user's command adds partitions to a compacted
// topic that has records. Keys would move, and no later value or tombstone could replace what
// they leave behind. settings is the image whose topic settings apply.
func (s *Topics) CheckRepartition(settings *coord.Image, cmd coord.Command, done func(error)) {
	if as, ok := cmd.(coord.As); ok {
		cmd = as.Command
	}
	add, _ := cmd.(coord.AddPartitions)
	image := s.Node.Image()
	t, planned := image.TopicByID(add.ID), settings.TopicByID(add.ID)
	switch {
	case t == nil || planned == nil || image.Level() < feature.SafeTopicDefaults,
		!planned.Config.Cleanup.Compacts() || planned.Config.AllowsRepartition,
		int(add.Total) <= len(t.States): // a retry or a mistake, which the controller tells apart
		done(nil)
		return
	}
	s.describePartitions(image, appendPartitionIDs(nil, t), describeTimeout, func(all []wire.PartitionDescription) {
		done(checkEmpty(t.Name, all))
	})
}

// checkEmpty returns an error unless every partition is known to be empty.
func checkEmpty(topic string, partitions []wire.PartitionDescription) (err error) {
	for _, p := range partitions {
		if p.Code != wire.CodeOK {
			err = wire.Errorf(wire.CodeBusy, "topic %s is compacted, and the leader of partition %d has not confirmed that it is empty (%v); try again", topic, p.Partition, p.Code)
		} else if p.End > p.Start {
			return wire.Errorf(wire.CodeInvalidRequest, "topic %s is compacted and has records, so with more partitions, changed and deleted keys would keep their old values; "+
				"copy it to a new topic, or set %s=allow", topic, coord.KeyRepartition)
		}
	}
	return err
}
