package backup

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	mirrorcut "github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// delaysTable names the items of a manifest that hold the delayed records of a mirror's cut,
// as in checkpoint.CopyState. They never enter the metadata.
const delaysTable = "backup.delays"

const parallelParts = 8

// cutDelays returns the items of delaysTable.
func cutDelays(m *repo.Manifest) (parts []*mirrorcut.Part, _ error) {
	for _, item := range m.Items {
		if item.Table != delaysTable {
			continue
		}
		p, err := mirrorcut.ParsePart(item.Value)
		if err != nil {
			return nil, invalid("the backup has malformed delayed records: %v", err)
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// restoreDelays does for the copies that are still closed what a forced promotion would: it makes the
// cut's delayed records pending, and applies its tombstones. It may be repeated.
func (d *driver) restoreDelays(image *coord.Image) error {
	if !d.wholeCluster() {
		return nil
	}
	parts, err := cutDelays(d.plan.Manifest)
	parts = slices.DeleteFunc(parts, func(p *mirrorcut.Part) bool { return !restoring(image.TopicByID(p.Topic)) })
	if err != nil || len(parts) == 0 {
		return err
	}
	if t := image.TopicByID(coord.DelaysTopic); restoring(t) {
		if err := d.importTopics(finishImport(t, false)); err != nil {
			return err
		}
	}
	if !d.job.Activated {
		if err := d.activateDelays(parts); err != nil {
			return err
		}
	}
	return task.Each(d.co, parallelParts, parts, d.cancelDelays)
}

// activateDelays ends with a change of the job, after which no late order can bring back a cancelled record.
func (d *driver) activateDelays(parts []*mirrorcut.Part) error {
	byTarget := map[wire.PartitionID][]*mirrorcut.Part{}
	var targets []wire.PartitionID
	for _, p := range parts {
		if len(p.Cancelled) > 0 {
			continue
		}
		id := wire.PartitionID{Topic: p.Topic, Partition: p.Partition}
		if byTarget[id] == nil {
			targets = append(targets, id)
		}
		byTarget[id] = append(byTarget[id], p)
	}
	var missing int64
	err := task.Each(d.co, parallelParts, targets, func(co *task.Coro, id wire.PartitionID) error {
		n, err := d.activateTarget(co, id, byTarget[id])
		missing += n
		return err
	})
	if err != nil {
		return err
	}
	return d.update(func(st *state) {
		st.Job.Activated = true
		if missing > 0 {
			st.Job.warn(fmt.Sprintf("%d of the source's pending delayed records are missing from the backup, or damaged.", missing))
		}
	})
}

func (d *driver) activateTarget(co *task.Coro, id wire.PartitionID, parts []*mirrorcut.Part) (missing int64, _ error) {
	for _, p := range parts {
		if _, err := d.askDelays(co, order{Round: applyDelays, Target: id, Part: p.Encoded}); err != nil {
			return 0, err
		}
		missing += int64(len(p.Untaken))
		for _, s := range p.Spans {
			missing += int64(s.Count)
		}
	}
	r, err := d.askDelays(co, order{Round: countDelays, Target: id})
	return max(missing-r.Pending, 0), err
}

// cancelDelays applies a part's tombstones, if it has any, in each shard of its topic.
func (d *driver) cancelDelays(co *task.Coro, p *mirrorcut.Part) error {
	image := d.s.Node.Image()
	t := image.TopicByID(p.Topic)
	if len(p.Cancelled) == 0 || t == nil || image.TopicByID(coord.DelaysTopic) == nil {
		return nil
	}
	byShard := map[int32]wire.PartitionID{}
	for n := range int32(len(t.States)) {
		id := wire.PartitionID{Topic: t.ID, Partition: n}
		byShard[d.s.Delays.Shard(id)] = id
	}
	for _, n := range slices.Sorted(maps.Keys(byShard)) {
		if _, err := d.askDelays(co, order{Round: applyDelays, Target: byShard[n], Part: p.Encoded}); err != nil {
			return err
		}
	}
	return nil
}

// askDelays repeats an order to the coordinator of its target until nothing remains.
func (d *driver) askDelays(co *task.Coro, o order) (report, error) {
	node, err := task.Await(co, func(done func(wire.NodeID, error)) {
		d.s.Locator.Find(wire.DelayCoordinator, o.Target.String(), func(n wire.NodeID, _ int32, err error) { done(n, err) })
	})
	o.Job, o.Metadata = d.job.Job.Job, d.s.Node.Image().Version()
	for err == nil {
		var resp wire.BackupResponse
		var r report
		if err = d.call(co, node, &wire.BackupRequest{Body: encode(o)}, &resp); err != nil {
			break
		}
		if err = json.Unmarshal([]byte(resp.Body), &r); err == nil && !r.More {
			return r, nil
		}
	}
	// A cancellation waits for the repair of its shard, which would otherwise deliver the records.
	awaitsRepair := d.job.Activated && wire.CodeOf(err) == wire.CodeCorrupt
	if lasting(err) && !awaitsRepair { // the restore can no longer be cancelled; the count and health show the damage
		d.s.Log.Warn("a restore goes on without some delayed records", "partition", o.Target, "err", err)
		return report{}, nil
	}
	return report{}, waiting("restore the delayed records of a copy: %v", err)
}

// serveDelays carries out an order for a delay coordinator of this broker.
func (s *Service) serveDelays(o order, reply func(report, error)) {
	respond := func(r report, err error) { reply(r, shard.ListingError(err)) }
	fence := func(activated bool) func() error {
		return func() error {
			j := &s.state().Job
			if j.Job.Job != o.Job || j.Activated != activated || !restoring(s.Node.Image().TopicByID(o.Target.Topic)) {
				return errStale
			}
			return nil
		}
	}
	if o.Round == countDelays {
		s.Delays.CountPending(o.Target, fence(false), func(n delay.Count, err error) { respond(report{Pending: n.Pending}, err) })
		return
	}
	p, err := mirrorcut.ParsePart(o.Part)
	if err != nil {
		respond(report{}, err)
		return
	}
	checkpoint.ApplyPart(s.Delays, o.Target, p, 0, fence(len(p.Cancelled) > 0), func(more bool, err error) { respond(report{More: more}, err) })
}
