package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// awaitDrainedCut waits until the base has all that the drained source has pending. From then on
// the promotion needs the source only to delete its records.
func (r *round) awaitDrainedCut(*task.Coro) error {
	c := &r.status.Cut
	kind := failures.Parse(c.Error).Kind
	open := kind == failures.CutUnreported || slices.ContainsFunc(c.Topics, func(t wire.MirrorCutTopic) bool { return !t.Sealed })
	switch {
	case kind == failures.SourceWithoutCuts && c.Time == 0, c.Error != "" && !r.hasDelays:
		return nil
	case c.Error != "" && (open || len(c.Topics) < len(r.links)):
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

// giveBackDelays leaves a topic's delayed records to the source if the recovery has ended during their
// activation. The records that are already pending here become void, or both clusters would deliver them.
func (r *round) giveBackDelays(co *task.Coro) error {
	image := r.Image()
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

// tookAllDelays reports whether the recovery has made all delayed records of a topic pending here.
func (r *round) tookAllDelays(topic wire.TopicID) bool {
	image := r.Image()
	t := image.TopicByID(topic)
	if t == nil {
		return false
	}
	on, ok := meta.RecoveredOf(image, r.ID, t)
	return ok && on.Delays >= 0 && on.Lost == 0
}

// voidDelays quarantines the pending records of the topics that a failback has adopted after a forced
// promotion, and the records that giveBackDelays has voided.
func (r *round) voidDelays(co *task.Coro) error {
	image := r.Image()
	void := slices.DeleteFunc(meta.LinksOf(image, r.Name), func(l meta.Link) bool { return l.VoidsDelays == delay.VoidNone })
	return host.Each(co, void, func(co *task.Coro, l meta.Link) error {
		var orders []checkpoint.QuarantineRequest
		on, _ := meta.RecoveredOf(image, r.ID, l.Topic)
		for n := 0; n < len(l.Topic.States) && image.TopicByID(coord.DelaysTopic) != nil; n++ {
			id := wire.PartitionID{Topic: l.Topic.ID, Partition: int32(n)}
			boundary, activated := on.Boundaries[wire.ShardOf(id.String(), len(image.TopicByID(coord.DelaysTopic).States))]
			if activated || l.VoidsDelays != delay.VoidActivated {
				orders = append(orders, checkpoint.QuarantineRequest{Target: id, Boundary: boundary})
			}
		}
		err := host.Each(co, orders, func(co *task.Coro, o checkpoint.QuarantineRequest) error {
			return checkpoint.AskDelays(co, r.Host, o.Target, o)
		})
		if err != nil {
			return host.About("quarantine the delayed records of "+l.Topic.Name, err)
		}
		l.VoidsDelays = delay.VoidNone
		return r.Commit(co, r.Submit, coord.Put{Ops: []coord.Op{l.Update()}})
	})
}

// A delayedPartition is a mirrored partition and its delay coordinator in the source.
type delayedPartition struct {
	name          string
	source, local wire.PartitionID
	shard         int32
	addr          string
}

// eachDelayed calls step for every observed partition, unless the source has never
// had a delayed record.
func (r *round) eachDelayed(co *task.Coro, step func(*task.Coro, delayedPartition) error) error {
	var found wire.FindCoordinatorResponse
	r.Upstream.NextBroker++ // the last broker may have stale metadata
	err := r.Upstream.Ask(co, &wire.FindCoordinatorRequest{Kind: wire.DelayCoordinator}, &found)
	if err != nil || len(found.Shards) == 0 {
		return err
	}
	return host.Each(co, r.status.Partitions, func(co *task.Coro, m wire.MirrorPartition) error {
		p := delayedPartition{name: fmt.Sprint(m.Topic, "/", m.ID.Partition), local: m.ID}
		p.source = wire.PartitionID{Topic: m.SourceTopic, Partition: m.ID.Partition}
		p.shard = wire.ShardOf(p.source.String(), len(found.Shards))
		if p.addr = found.Shards[p.shard].Addr; p.addr == "" {
			return fmt.Errorf("delayed records of %s: their coordinator in the source has no leader", p.name)
		}
		return host.About("delayed records of "+p.name, step(co, p))
	})
}

// checkDelays finds out whether the sealed source has delayed records, and refuses
// the promotion if they cannot move.
func (r *round) checkDelays(co *task.Coro) error {
	var left []string
	err := r.eachDelayed(co, func(co *task.Coro, p delayedPartition) error {
		n, exportable, err := r.countDelays(co, p)
		if err != nil || n <= 0 {
			return err
		}
		r.hasDelays = true
		if !exportable {
			left = append(left, fmt.Sprint(n, " for ", p.name))
		}
		return nil
	})
	if len(left) == 0 {
		return err
	}
	slices.Sort(left)
	return host.Refusef("delayed records would stay in the source (%.400s); moving them needs feature level 3 "+
		"there: run `teralog cluster upgrade` on the source, wait until they are due, or use --force", strings.Join(left, ", "))
}

func (r *round) countDelays(co *task.Coro, p delayedPartition) (n int64, exportable bool, err error) {
	var resp wire.ExportDelaysResponse
	err = r.Upstream.Call(co, p.addr, &wire.ExportDelaysRequest{Target: p.source, CountOnly: true}, &resp)
	unsealed := r.dryRun && errors.Is(err, wire.CodeBusy) // the source exports only once it is sealed
	if !unsealed && !errors.Is(err, wire.CodeUnsupported) {
		return resp.Pending, true, err
	}
	var list wire.ListDelaysResponse
	err = r.Upstream.Call(co, p.addr, &wire.ListDelaysRequest{Shard: p.shard, Topic: p.source.Topic}, &list)
	for _, t := range list.Targets {
		if t.ID == p.source {
			n = t.Pending + t.Staged
		}
	}
	return n, unsealed, err
}

// moveDelays runs when the promotion can no longer be cancelled, and before the
// copies are writable, so neither cluster delivers or cancels a record meanwhile.
func (r *round) moveDelays(co *task.Coro, p delayedPartition) error {
	if r.tookAllDelays(p.local.Topic) {
		return r.Upstream.Call(co, p.addr, &wire.ExportDelaysRequest{Target: p.source, RemoveAll: true}, new(wire.ExportDelaysResponse))
	}
	var stored []wire.MovedDelay // here, so the next export deletes them from the source
	for {
		var resp wire.ExportDelaysResponse
		err := r.Upstream.Call(co, p.addr, &wire.ExportDelaysRequest{Target: p.source, Remove: stored}, &resp)
		if err != nil || len(resp.Records) == 0 {
			return err
		}
		req := &peer.ImportDelaysRequest{Mirror: r.Name, Version: r.Version, Target: p.local, Records: resp.Records}
		err = co.Wait(func(done func(error)) { r.CallCoordinator(wire.DelayCoordinator, p.local.String(), req, done) })
		if err != nil {
			return err
		}
		stored = nil
		for _, d := range resp.Records {
			stored = append(stored, wire.MovedDelay{Due: d.Due, Serial: d.Serial})
		}
	}
}

// cancelExported has the checkpointer apply the cut's tombstones to the records that came by export.
func (r *round) cancelExported(co *task.Coro) error {
	image := r.Image()
	lostCopies := func(l meta.Link) bool {
		on, _ := meta.RecoveredOf(image, r.ID, l.Topic)
		return on.Lost > 0
	}
	store := image.Partition(meta.StorePartition)
	if store == nil || !slices.ContainsFunc(meta.LinksOf(image, r.Name), lostCopies) {
		return nil
	}
	_, err := checkpoint.AskPeer(co, r.Host, store.Leader, checkpoint.CancelRequest{Address: checkpoint.AddressOf(r.Record)}, nil)
	return host.About("the tombstones of delay topics", err)
}
