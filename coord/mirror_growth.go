package coord

import (
	"math"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A mirror's copy has its own leader epochs, and each of its partitions reaches a
// growth of the source at another time. So the copy's fences are set one by one.

// pendingFence stands in a wire.Growth for a fence that the copy has not reached.
const pendingFence wire.Epoch = math.MaxInt32

func pendingGrowth(partitions int) wire.Growth {
	return wire.Growth{Epochs: slices.Repeat([]wire.Epoch{pendingFence}, partitions)}
}

// findGrowth returns the index that the growth from that many partitions has or would have.
func (t *Topic) findGrowth(from int) (i int, found bool) {
	return slices.BinarySearchFunc(t.Growths, from, func(g wire.Growth, n int) int { return len(g.Epochs) - n })
}

// NeedsFence reports whether a partition of a mirror's copy needs a CopyFence before
// it takes records from after the source's growth from that many partitions.
func (t *Topic) NeedsFence(partition int32, from int) bool {
	i, found := t.findGrowth(from)
	if found {
		return int(partition) < from && t.Growths[i].Epochs[partition] == pendingFence
	}
	// If its fences came after those of a later growth, a group would wait in a circle.
	overtaken := slices.ContainsFunc(t.Growths[i:], func(g wire.Growth) bool { return slices.Min(g.Epochs) != pendingFence })
	return from > 0 && !overtaken && len(t.Growths)-i < maxGrowths
}

// CopyFence says that a partition of a mirror's copy has all the records from before
// the source grew from From partitions, and no later ones. It starts a new leader
// epoch. Errors: CONFLICT if the topic or the leader has changed.
type CopyFence struct {
	ID    wire.PartitionID
	Epoch wire.Epoch // of the sender's leadership
	From  int32
}

func (c CopyFence) decide(d *decision) error {
	t, err := d.image.Resolve(c.ID)
	n, from := int(c.ID.Partition), int(c.From)
	switch {
	case err != nil || !t.NeedsFence(c.ID.Partition, from):
		return err
	case t.Config.Mirror != MirrorTarget || t.States[n].LeaderEpoch != c.Epoch || from >= len(t.States):
		return wire.Errorf(wire.CodeConflict, "topic %s has changed", t.Name)
	}
	d.emit(fenceCopied{c.ID, c.From, c.Epoch + 1})
	_, known := t.findGrowth(from)
	for i := range t.States {
		if i == n || !known { // a new epoch makes groups and further mirrors load the new growth
			d.renewEpoch(t, i)
		}
	}
	return nil
}

// setPendingFences puts the fences that a copy has not reached at the start of each
// partition's next leader epoch.
func (d *decision) setPendingFences(t *Topic) {
	if len(t.Growths) == 0 {
		return
	}
	newest := t.Growths[len(t.Growths)-1].Epochs
	for n, epoch := range newest {
		if epoch == pendingFence {
			d.emit(fenceCopied{t.partitionID(n), int32(len(newest)), t.States[n].LeaderEpoch + 1})
		}
	}
}

// fenceCopied sets a partition's pending fences in the growth from that many partitions
// and in all earlier ones. It adds the growth if it is new.
type fenceCopied struct {
	id    wire.PartitionID
	from  int32
	epoch wire.Epoch
}

func (fenceCopied) kind() recordKind { return 17 }

func (r fenceCopied) code(c *codec) record {
	codePartitionID(c, &r.id)
	codeInt(c, &r.from)
	codeInt(c, &r.epoch)
	return r
}

func (r fenceCopied) replay(d *draft) error {
	t, n, from := d.editTopic(r.id.Topic), int(r.id.Partition), int(r.from)
	if t.state(n) == nil || from < 1 || from >= len(t.States) {
		return inconsistent("partition %v has no growth from %d partitions to fence", r.id, from)
	}
	growths := slices.Clone(t.Growths)
	last, found := t.findGrowth(from)
	if !found {
		growths = slices.Insert(growths, last, pendingGrowth(from))
	}
	for i, g := range growths[:last+1] {
		if n < len(g.Epochs) && g.Epochs[n] == pendingFence {
			growths[i].Epochs = slices.Clone(g.Epochs)
			growths[i].Epochs[n] = r.epoch
		}
	}
	t.Growths = growths[max(0, len(growths)-maxGrowths):]
	return nil
}

// growthsVoided removes a topic's growths from that many partitions or more. Their fences
// lie in records that a failback has voided.
type growthsVoided struct {
	id   wire.TopicID
	from int32
}

func (growthsVoided) kind() recordKind { return 18 }

func (r growthsVoided) code(c *codec) record {
	codeInt(c, &r.id)
	codeInt(c, &r.from)
	return r
}

func (r growthsVoided) replay(d *draft) error {
	t := d.editTopic(r.id)
	if t == nil {
		return inconsistent("no topic has the id %d", r.id)
	}
	kept, _ := t.findGrowth(int(r.from))
	t.Growths = t.Growths[:kept]
	return nil
}
