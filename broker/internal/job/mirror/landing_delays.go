package mirror

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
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
	case open && !mem.Mutant("mirror promoted before it has drained"):
		return errWait
	}
	return nil
}

// tookDelays returns which delayed records of a topic the source has taken over by a forced promotion.
func tookDelays(mirrors []wire.MirrorStatus, source wire.TopicMeta) delay.Void {
	for _, m := range mirrors {
		switch t := cutTopic(&m.Cut, source.Name); {
		case m.State != wire.MirrorPromoted || !m.Forced || t == nil || t.Delays < 0:
		case mem.Mutant("failback keeps delayed records"):
		case t.Sealed:
			return delay.VoidPending
		default:
			return delay.VoidAll
		}
	}
	return delay.VoidNone
}

// giveBack leaves a topic's delayed records to the source if the landing has ended during their
// activation. Those that it has made pending here become void, or both clusters would deliver them.
func (h handover) giveBack(co *task.Coro) error {
	r, image := h.r, h.r.Image()
	if r.lands() {
		return nil
	}
	return each(co, linksOf(image, r.Name), func(co *task.Coro, l link) error {
		on, _ := landedOf(image, r.id, l.topic)
		if !on.activating {
			return nil
		}
		on.activating, on.Delays, l.voidsDelays = false, -1, delay.VoidActivated
		ops := []coord.Op{on.op(r.id, l.topic), l.op(l.topic.Name)} // the first conflicts with a late keeper's
		return cmp.Or(r.commit(co, r.Submit, coord.Put{Ops: ops}), errWait)
	})
}

// tookAll reports whether the landing has made all delayed records of a topic pending here.
func (h handover) tookAll(topic wire.TopicID) bool {
	image := h.r.Image()
	t := image.TopicByID(topic)
	if t == nil {
		return false
	}
	on, ok := landedOf(image, h.r.id, t)
	return ok && on.Delays >= 0 && on.lost == 0
}

// voidDelays quarantines the pending records of the topics that a failback has adopted after a forced
// promotion, and those that giveBack has voided.
func (h handover) voidDelays(co *task.Coro) error {
	r, image := h.r, h.r.Image()
	void := slices.DeleteFunc(linksOf(image, r.Name), func(l link) bool { return l.voidsDelays == delay.VoidNone })
	return each(co, void, func(co *task.Coro, l link) error {
		var orders []order
		on, _ := landedOf(image, r.id, l.topic)
		for n := 0; n < len(l.topic.States) && image.TopicByID(coord.DelaysTopic) != nil; n++ {
			id := wire.PartitionID{Topic: l.topic.ID, Partition: int32(n)}
			boundary, activated := on.boundaries[wire.ShardOf(id.String(), len(image.TopicByID(coord.DelaysTopic).States))]
			if activated || l.voidsDelays != delay.VoidActivated {
				orders = append(orders, order{Target: id, Boundary: boundary})
			}
		}
		err := each(co, orders, func(co *task.Coro, o order) error { return askDelays(co, r.host, actQuarantine, o) })
		if err != nil {
			return about("quarantine the delayed records of "+l.topic.Name, err)
		}
		item, _ := image.Get(linksTable, l.topic.Name)
		l.voidsDelays = delay.VoidNone
		op := l.op(l.topic.Name)
		op.Expect = item.Version
		return r.commit(co, r.Submit, coord.Put{Ops: []coord.Op{op}})
	})
}

// VoidsDelays returns which delayed records of a copy a failback has yet to quarantine.
func (Metadata) VoidsDelays(image *coord.Image, topic string) delay.Void {
	item, _ := image.Get(linksTable, topic)
	l, _ := readLink(image, item)
	return l.voidsDelays
}

// Promoting reports whether the mirror of a copy has begun to make topics writable.
func (Metadata) Promoting(image *coord.Image, topic string) bool {
	item, _ := image.Get(linksTable, topic)
	l, _ := readLink(image, item)
	item, ok := image.Get(mirrorsTable, l.mirror)
	if !ok {
		return false
	}
	rec := readRecord(item)
	return rec.forks() || rec.lands()
}
