package reconcile

import (
	"fmt"
	"path"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// sortFound decides on each folder that a directory held at startup. Only a
// committed deletion or reassignment removes files. Other folders that the
// metadata does not place here are kept as orphans.
func (r *Reconciler) sortFound(d *disk, image *coord.Image) error {
	recovered, everRecovered := image.MissedRecovery(r.self), image.MissedRecovery(wire.NoNode) != nil
	returned := !inService(image.Broker(r.self), d.dir.ID())
	for _, found := range d.dir.Partitions() {
		if found.ID.Topic == wire.MetadataTopic {
			continue
		}
		at, t := r.expected(d, image, found.Path)
		state := image.Partition(found.ID)
		var err error
		switch {
		case recovered != nil && state != nil && !recovered(found.ID):
			// Internal topics and added partitions get the same ids each time
			// they are created, so replication could not tell the two logs apart.
			err = d.dir.Orphan(found.Path)
		case t != nil && found.Err != nil:
			r.note("%s cannot be opened: %v", found.Path, found.Err)
			d.found[at] = found
		case t != nil && found.ID.Topic == t.ID:
			d.found[at] = found
			r.replicas[found.ID] = &replica{id: found.ID, topic: t, disk: d}
		case found.Err == nil && image.Deleted(found.ID.Topic):
			r.note("%s belongs to a deleted topic: removed", found.Path)
			err = d.dir.Delete(found.ID)
		case recovered != nil, // the metadata may have missed its arrival
			// So it may for a disk that was absent at the first start, and this may be the only copy.
			everRecovered && state != nil && !state.HasReplica(r.self) && (returned || state.Leader == wire.NoNode):
			err = d.dir.Orphan(found.Path)
		case found.Err == nil && state != nil && !state.HasReplica(r.self):
			if epoch := doubtfulEpoch(state); epoch > 0 && d.dir.SavedEpoch(found.ID) < epoch { // see mayHoldLostRecords
				err = r.quarantine(d.dir, found.Topic, found.ID)
				break
			}
			r.note("%s was moved to other brokers: removed", found.Path)
			err = d.dir.Delete(found.ID)
		case r.secondCopy(d, found, state):
			r.keepSecondCopy(d, found)
		case mem.Mutant("stray directory deleted"):
			err = d.dir.FS().RemoveAll(found.Path)
		default:
			err = d.dir.Orphan(found.Path)
		}
		if err != nil {
			return err
		}
	}
	return d.dir.ClearRelocation()
}

// inService reports whether b, which may be nil, had a working directory with that id when it last ran.
func inService(b *coord.Broker, id wire.UUID) bool {
	return b != nil && slices.ContainsFunc(b.Dirs, func(d coord.BrokerDir) bool { return d.ID == id && !d.Failed })
}

// expected returns the topic whose partition belongs in folder, or nil.
func (r *Reconciler) expected(d *disk, image *coord.Image, folder string) (place, *coord.Topic) {
	name, parent := path.Base(folder), path.Dir(folder)
	at := place{topic: path.Base(parent)}
	if _, err := fmt.Sscanf(name, "partition-%d", &at.partition); err != nil || name != fmt.Sprintf("partition-%04d", at.partition) {
		return at, nil
	}
	t := image.AnyTopic(at.topic)
	if t == nil || at.partition < 0 || int(at.partition) >= len(t.States) {
		return at, nil
	}
	if dir, _ := t.States[at.partition].Dir(r.self); dir != d.dir.ID() {
		return at, nil
	}
	return at, t
}
