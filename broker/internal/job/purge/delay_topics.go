package purge

import (
	"cmp"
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

// follow takes in the changes since the last image. Calling it often spreads the work, and lets go of old images.
func (d *delayTopics) follow(image *coord.Image) {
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
}

// partitions yields those of the last image, in order.
func (d *delayTopics) partitions(yield func(wire.PartitionID) bool) {
	for _, id := range slices.Sorted(maps.Keys(d.ids)) {
		for n := range int32(len(d.seen.TopicByID(id).States)) {
			if !yield(wire.PartitionID{Topic: id, Partition: n}) {
				return
			}
		}
	}
}
