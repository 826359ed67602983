package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A delayTransfer holds a round's steps by which delayed records stay with exactly one cluster.
type delayTransfer struct{ r *round }

// awaitCut waits until the base has all that the drained source has pending. From then on
// the promotion needs the source only to delete its records.
func (h delayTransfer) awaitCut(*task.Coro) error {
	c := &h.r.status.Cut
	open := c.Error == checkpoint.ErrUnreported.Error() || slices.ContainsFunc(c.Topics, func(t wire.MirrorCutTopic) bool { return !t.Sealed })
	switch {
	case c.Error == checkpoint.ErrOldSource.Error() && c.Time == 0, c.Error != "" && !h.r.hasDelays:
		return nil
	case c.Error != "" && (open || len(c.Topics) < len(h.r.links)):
		return fmt.Errorf("the last cut: %s", c.Error)
	case open && !mem.Mutant("mirror promoted before it has drained"):
		return host.ErrWait
	}
	return nil
}

// tookDelays returns which delayed records of a topic the source has taken over by a forced promotion.
func tookDelays(mirrors []wire.MirrorStatus, source wire.TopicMeta) delay.Void {
	for _, m := range mirrors {
		switch t := meta.CutTopic(&m.Cut, source.Name); {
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

// giveBack leaves a topic's delayed records to the source if the recovery has ended during their
// activation. Those that it has made pending here become void, or both clusters would deliver them.
func (h delayTransfer) giveBack(co *task.Coro) error {
	r, image := h.r, h.r.Image()
	if r.Recovers() {
		return nil
	}
	return host.Each(co, meta.LinksOf(image, r.Name), func(co *task.Coro, l meta.Link) error {
		on, _ := meta.RecoveredOf(image, r.ID, l.Topic)
		if !on.Activating {
			return nil
		}
		on.Activating, on.Delays, l.VoidsDelays = false, -1, delay.VoidActivated
		ops := []coord.Op{on.Op(r.ID, l.Topic), l.Op(l.Topic.Name)} // the first conflicts with a late checkpointer's
		return cmp.Or(r.Commit(co, r.Submit, coord.Put{Ops: ops}), host.ErrWait)
	})
}

// tookAll reports whether the recovery has made all delayed records of a topic pending here.
func (h delayTransfer) tookAll(topic wire.TopicID) bool {
	image := h.r.Image()
	t := image.TopicByID(topic)
	if t == nil {
		return false
	}
	on, ok := meta.RecoveredOf(image, h.r.ID, t)
	return ok && on.Delays >= 0 && on.Lost == 0
}

// voidDelays quarantines the pending records of the topics that a failback has adopted after a forced
// promotion, and those that giveBack has voided.
func (h delayTransfer) voidDelays(co *task.Coro) error {
	r, image := h.r, h.r.Image()
	void := slices.DeleteFunc(meta.LinksOf(image, r.Name), func(l meta.Link) bool { return l.VoidsDelays == delay.VoidNone })
	return host.Each(co, void, func(co *task.Coro, l meta.Link) error {
		var orders []checkpoint.Request
		on, _ := meta.RecoveredOf(image, r.ID, l.Topic)
		for n := 0; n < len(l.Topic.States) && image.TopicByID(coord.DelaysTopic) != nil; n++ {
			id := wire.PartitionID{Topic: l.Topic.ID, Partition: int32(n)}
			boundary, activated := on.Boundaries[wire.ShardOf(id.String(), len(image.TopicByID(coord.DelaysTopic).States))]
			if activated || l.VoidsDelays != delay.VoidActivated {
				orders = append(orders, checkpoint.Request{Target: id, Boundary: boundary})
			}
		}
		err := host.Each(co, orders, func(co *task.Coro, o checkpoint.Request) error {
			return checkpoint.AskDelays(co, r.Host, checkpoint.ActQuarantine, o)
		})
		if err != nil {
			return host.About("quarantine the delayed records of "+l.Topic.Name, err)
		}
		item, _ := image.Get(meta.LinksTable, l.Topic.Name)
		l.VoidsDelays = delay.VoidNone
		op := l.Op(l.Topic.Name)
		op.Expect = item.Version
		return r.Commit(co, r.Submit, coord.Put{Ops: []coord.Op{op}})
	})
}
