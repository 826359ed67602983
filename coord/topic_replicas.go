package coord

import (
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// GrowsReplicas reports whether the controller raises t's replication factor to the default as brokers join.
func (i *Image) GrowsReplicas(t *Topic) bool {
	return !t.chosenReplicas && (t.Internal() || i.level >= feature.GrowingReplicas)
}

// keepReplicas marks the users' topics as having chosen replicas. Below feature.GrowingReplicas
// the choice was not recorded, and a single replica may be deliberate.
func (d *draft) keepReplicas() {
	for _, t := range slices.Collect(d.AllTopics()) {
		if !t.Internal() {
			d.editTopic(t.ID).chosenReplicas = true
		}
	}
}

// maybeGrow gives t more replicas if brokers have joined.
func (u *upkeep) maybeGrow(d *decision, t *Topic) bool {
	if !t.Internal() && (t.Trashed() || t.Config.Mirror == MirrorRestoring) {
		return false
	}
	before, want := len(d.records), min(DefaultReplication, cow.Len(d.image.brokers))
	if d.image.needsRacks(t) || t.Replication() < want {
		want = d.placement(t).defaultReplication()
	}
	for n, p := range t.States {
		if len(p.Assigned()) >= want {
			continue
		}
		u.revisit(t)
		if x := d.begin(t, n); x.resize(t, want) == nil {
			x.finish()
		}
	}
	return len(d.records) > before
}

// noteChosenReplicas ends the growth of each user's topic in which a move, or its cancellation,
// lowers the number of replicas. The controller would undo that.
func (d *decision) noteChosenReplicas(moves []Move) {
	noted := map[wire.TopicID]bool{}
	for _, m := range moves {
		t, p := d.image.TopicByID(m.ID.Topic), d.image.Partition(m.ID)
		count := len(m.Replicas)
		if count == 0 {
			count = len(p.Replicas) - len(p.Adding)
		}
		if m.Dir != (wire.UUID{}) || count >= len(p.Assigned()) || t.Internal() || !d.image.GrowsReplicas(t) || noted[t.ID] {
			continue
		}
		noted[t.ID] = true
		chosen := alteration(t, t.PurgeAt)
		chosen.chosenReplicas = true
		d.emit(chosen)
	}
}
