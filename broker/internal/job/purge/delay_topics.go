package purge

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// delayTopics follows the topics that have, or have had, a delay.target. The brokers trim those every few
// seconds, which is too often for marks. A record that is cancelled later must still leave their files.
type delayTopics struct {
	seen *coord.Image
	ids  map[wire.TopicID]bool
}

// partitions yields those of image, in order.
func (d *delayTopics) partitions(image *coord.Image) iter.Seq[wire.PartitionID] {
	if d.ids == nil {
		d.ids = map[wire.TopicID]bool{}
	}
	for before, after := range image.TopicChanges(d.seen) {
		if id := cmp.Or(after, before).ID; after == nil {
			delete(d.ids, id)
		} else if after.Config.DelayTarget != "" {
			d.ids[id] = true
		}
	}
	d.seen = image
	return func(yield func(wire.PartitionID) bool) {
		for _, id := range slices.Sorted(maps.Keys(d.ids)) {
			for n := range int32(len(image.TopicByID(id).States)) {
				if !yield(wire.PartitionID{Topic: id, Partition: n}) {
					return
				}
			}
		}
	}
}
