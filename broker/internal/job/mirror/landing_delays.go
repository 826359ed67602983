package mirror

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A handover holds a round's steps by which delayed records stay with exactly one cluster.
type handover struct{ r *round }

// awaitCut waits until the base has all that the drained source has pending. From then on
// the promotion needs the source only to delete its records.
func (h handover) awaitCut(*task.Coro) error {
	c := &h.r.status.Cut
	open := c.Error == errNoKeeper.Error() || slices.ContainsFunc(c.Topics, func(t wire.MirrorCutTopic) bool { return !t.Sealed })
	switch {
	case c.Error == errOldSource.Error() && c.Time == 0, c.Error != "" && !h.r.hasDelays:
		return nil
	case c.Error != "" && (open || len(c.Topics) < len(h.r.links)):
		return fmt.Errorf("the last cut: %s", c.Error)
	case open:
		return errWait
	}
	return nil
}

// tookDelays reports whether a forced promotion has taken over the delayed records of a topic,
// which is now the source's.
func tookDelays(mirrors []wire.MirrorStatus, source wire.TopicMeta) bool {
	return !mem.Mutant("failback keeps delayed records") && slices.ContainsFunc(mirrors, func(m wire.MirrorStatus) bool {
		t := cutTopic(&m.Cut, source.Name)
		return m.State == wire.MirrorPromoted && m.Forced && t != nil && t.Delays >= 0
	})
}

// voidDelays quarantines the pending records of the topics that a failback has adopted after such a promotion.
func (h handover) voidDelays(co *task.Coro) error {
	r, image := h.r, h.r.Image()
	void := slices.DeleteFunc(linksOf(image, r.Name), func(l link) bool { return !l.voidsDelays })
	return each(co, void, func(co *task.Coro, l link) error {
		var orders []order
		for n := 0; n < len(l.topic.States) && image.TopicByID(coord.DelaysTopic) != nil; n++ {
			orders = append(orders, order{Target: wire.PartitionID{Topic: l.topic.ID, Partition: int32(n)}})
		}
		err := each(co, orders, func(co *task.Coro, o order) error { return askDelays(co, r.Service, actQuarantine, o) })
		if err != nil {
			return about("quarantine the delayed records of "+l.topic.Name, err)
		}
		item, _ := image.Get(linksTable, l.topic.Name)
		l.voidsDelays = false
		op := l.op(l.topic.Name)
		op.Expect = item.Version
		return r.commit(co, r.Submit, coord.Put{Ops: []coord.Op{op}})
	})
}

// VoidsDelays reports whether a failback has yet to quarantine the delayed records of a copy.
func (Metadata) VoidsDelays(image *coord.Image, topic string) bool {
	item, _ := image.Get(linksTable, topic)
	l, _ := readLink(image, item)
	return l.voidsDelays
}
