package coord

import (
	"slices"

	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// BumpEpochs gives every partition led from the data directory a higher leader
// epoch. At feature level 1 it is due at each start, before the first of them is
// led; from level 2 on, registration has that effect.
type BumpEpochs struct{ Dir wire.UUID }

func (c BumpEpochs) decide(d *decision) error {
	if d.image.Hosted(c.Dir) == 0 {
		return nil
	}
	if d.image.level < feature.Replication {
		c.raiseToFloor(d)
	}
	d.emit(epochsBumped{c.Dir})
	return nil
}

// raiseToFloor makes the bump that follows reach epochFloor. Level 1 has no record
// that sets an epoch, so it replaces each topic by a copy with the same id. No image
// shows the steps between, since they are part of one change. Topics beyond the
// size of an entry get only the bump.
func (c BumpEpochs) raiseToFloor(d *decision) {
	space := maxEntryBytes / 2
	for t := range d.image.AllTopics() {
		raised := *t
		raised.Partitions = slices.Clone(t.Partitions)
		for n, p := range t.Partitions {
			if p.Dir == c.Dir {
				raised.Partitions[n].Epoch = max(p.Epoch, epochFloor(d.now.Wall-t.Created)-1)
			}
		}
		if slices.Equal(raised.Partitions, t.Partitions) {
			continue
		}
		raised.States = singleReplicas(raised.Partitions)
		for _, r := range []record{topicDeleted{t.ID}, topicsForgotten{[]wire.TopicID{t.ID}}, topicCreated{&raised}} {
			space -= len(appendRecord(nil, r))
			d.emit(r)
		}
		if space <= 0 {
			return
		}
	}
}
