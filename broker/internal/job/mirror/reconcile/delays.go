package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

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
		if !exportable || r.Image().Level() < feature.DelayMoves {
			left = append(left, fmt.Sprint(n, " for ", p.name))
		}
		return nil
	})
	if len(left) == 0 {
		return err
	}
	slices.Sort(left)
	return host.Refusef("delayed records would stay in the source (%.400s); moving them needs feature level 3 "+
		"in both clusters: upgrade, wait until they are due, or use --force", strings.Join(left, ", "))
}

func (r *round) countDelays(co *task.Coro, p delayedPartition) (n int64, exportable bool, err error) {
	var resp wire.ExportDelaysResponse
	err = r.Upstream.Call(co, p.addr, &wire.ExportDelaysRequest{Target: p.source, CountOnly: true}, &resp)
	unsealed := r.dryRun && errors.Is(err, wire.CodeBusy) // the source exports only once it is sealed
	if !unsealed && !errors.Is(err, wire.CodeUnsupported) && !errors.Is(err, wire.CodeUnsupportedVersion) {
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
	if (delayTransfer{r}).tookAll(p.local.Topic) {
		return r.Upstream.Call(co, p.addr, &wire.ExportDelaysRequest{Target: p.source, RemoveAll: true}, new(wire.ExportDelaysResponse))
	}
	var stored []wire.MovedDelay // here, so the next export deletes them from the source
	for {
		var resp wire.ExportDelaysResponse
		err := r.Upstream.Call(co, p.addr, &wire.ExportDelaysRequest{Target: p.source, Remove: stored}, &resp)
		if err != nil || len(resp.Records) == 0 {
			return err
		}
		req := &wire.ImportDelaysRequest{Mirror: r.Name, Version: r.Version, Target: p.local, Records: resp.Records}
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
