package checkpoint

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// A Snapshot is what a backup needs of the mirrors' bases. All ids are this cluster's.
type Snapshot struct {
	Copies  map[wire.TopicID]CopyState // those that have a cut
	Offsets map[string][]wire.GroupOffset
}

// A CopyState is one copy at its cut.
type CopyState struct {
	Stable, End []wire.Offset // by partition
	Delays      bool          // the source has, or hides, pending delayed records
}

// StoreLeader returns the broker that has the bases, or wire.NoNode, and its leader epoch.
func StoreLeader(image *coord.Image) (wire.NodeID, wire.Epoch) {
	if p := image.Partition(meta.StorePartition); p != nil {
		return p.Leader, p.LeaderEpoch
	}
	return wire.NoNode, wire.NoEpoch
}

// Snapshot reads all bases at one moment. It fails with BUSY unless this broker has loaded them
// as the StoreLeader. Any goroutine may call it.
func (ks *Set) Snapshot(done func(Snapshot, error)) {
	all := Snapshot{Copies: map[wire.TopicID]CopyState{}, Offsets: map[string][]wire.GroupOffset{}}
	ks.s.Request(func(err error) { done(all, err) }, func(*task.Coro) error {
		image := ks.s.Image()
		_, epoch := StoreLeader(image)
		for item := range image.Items(meta.MirrorsTable, "") {
			rec, k := meta.ReadRecord(item), ks.Find(item.Key)
			if !rec.TakesCuts(image) {
				continue
			}
			if !k.Loaded() || k.stopped || k.epoch != epoch || k.r.ID != rec.ID {
				return wire.Errorf(wire.CodeBusy, "the cut of mirror %q is not loaded", item.Key)
			}
			k.addTo(all)
		}
		return nil
	})
}

func (k *Checkpointer) addTo(all Snapshot) {
	for l, t := range k.covered() {
		c := CopyState{Delays: t.Delays() != 0}
		for n := range int32(len(l.Topic.States)) {
			c.Stable, c.End = append(c.Stable, t.Refilled(n).Stable), append(c.End, t.Refilled(n).End)
		}
		all.Copies[l.Topic.ID] = c
	}
	for group, offsets := range k.groupOffsets() {
		if !slices.Contains(k.offsets.refused, group) { // local members keep their own
			all.Offsets[group] = append(all.Offsets[group], offsets...)
		}
	}
}
