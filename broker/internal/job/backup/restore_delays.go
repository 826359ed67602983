package backup

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	mirrorcut "github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// delaysTable names the items of a manifest that hold the delayed records of a mirror's cut,
// as in checkpoint.CopyState. They never enter the metadata.
const delaysTable = "backup.delays"

const parallelParts = 8

// cutDelays returns the items of delaysTable whose topics are still being restored.
func cutDelays(m *repo.Manifest, image *coord.Image) (all mirrorcut.Delays, _ error) {
	for _, item := range m.Items {
		if item.Table != delaysTable {
			continue
		}
		p, err := mirrorcut.ParsePart(item.Value)
		if err != nil {
			return all, invalid("the backup has malformed delayed records: %v", err)
		}
		if restoring(image.TopicByID(mirrorcut.HeaderOf(p).Topic)) {
			all.Add(p)
		}
	}
	return all, nil
}

// restoreDelays does for the copies that are still closed what a forced promotion would: it makes the
// cut's delayed records pending, and applies its tombstones. It may be repeated.
func (d *driver) restoreDelays(image *coord.Image) error {
	if !d.wholeCluster() {
		return nil
	}
	parts, err := cutDelays(d.plan.Manifest, image)
	if err != nil || len(parts.All()) == 0 {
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
	return task.Each(d.co, parallelParts, parts.Cancelled, d.cancelDelays)
}

// activateDelays ends with a change of the job, after which no late order can bring back a cancelled record.
func (d *driver) activateDelays(parts mirrorcut.Delays) error {
	byTarget := map[wire.PartitionID][][]byte{}
	expected := map[wire.PartitionID]int64{}
	var targets []wire.PartitionID
	add := func(h mirrorcut.Header, partition int32, records int64) {
		id := wire.PartitionID{Topic: h.Topic, Partition: partition}
		if byTarget[id] == nil {
			targets = append(targets, id)
		}
		byTarget[id], expected[id] = append(byTarget[id], h.Encoded), expected[id]+records
	}
	for _, p := range parts.Pending {
		add(p.Header, p.Partition, mirrorcut.Count(p.Spans))
	}
	for _, p := range parts.Untaken {
		add(p.Header, p.Partition, int64(len(p.Records)))
	}
	var missing int64
	err := task.Each(d.co, parallelParts, targets, func(co *task.Coro, id wire.PartitionID) error {
		for _, part := range byTarget[id] {
			if _, err := d.askDelays(co, id, part); err != nil {
				return err
			}
		}
		r, err := d.askDelays(co, id, nil)
		missing += max(expected[id]-r.Pending, 0)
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

// cancelDelays applies a part's tombstones in each shard of its topic.
func (d *driver) cancelDelays(co *task.Coro, p *mirrorcut.CancelPart) error {
	image := d.s.Node.Image()
	t := image.TopicByID(p.Topic)
	if t == nil || image.TopicByID(coord.DelaysTopic) == nil {
		return nil
	}
	byShard := map[int32]wire.PartitionID{}
	for n := range int32(len(t.States)) {
		id := wire.PartitionID{Topic: t.ID, Partition: n}
		byShard[d.s.Delays.Shard(id)] = id
	}
	for _, n := range slices.Sorted(maps.Keys(byShard)) {
		if _, err := d.askDelays(co, byShard[n], p.Encoded); err != nil {
			return err
		}
	}
	return nil
}

// askDelays has the coordinator of a partition apply a part until nothing remains, or without a part count its records.
func (d *driver) askDelays(co *task.Coro, target wire.PartitionID, part []byte) (report, error) {
	node, err := task.Await(co, func(done func(wire.NodeID, error)) {
		d.s.Locator.Find(wire.DelayCoordinator, target.String(), func(n wire.NodeID, _ int32, err error) { done(n, err) })
	})
	count := countOrder{d.envelope(d.s.Node.Image()), target}
	req := newOrder(count)
	if part != nil {
		req = newOrder(applyOrder{count, part})
	}
	for err == nil {
		var resp wire.BackupResponse
		var r report
		if err = d.call(co, node, req, &resp); err != nil {
			break
		}
		if err = json.Unmarshal([]byte(resp.Body), &r); err == nil && !r.More {
			return r, nil
		}
	}
	// A cancellation waits for the repair of its shard, which would otherwise deliver the records.
	awaitsRepair := d.job.Activated && wire.CodeOf(err) == wire.CodeCorrupt
	if lasting(err) && !awaitsRepair { // the restore can no longer be cancelled; the count and health show the damage
		d.s.Log.Warn("a restore goes on without some delayed records", "partition", target, "err", err)
		return report{}, nil
	}
	return report{}, waiting("restore the delayed records of a copy: %v", err)
}

// delayFence returns the check that keeps a late order from a delay coordinator. Records are activated
// before the job says so, and cancelled after that.
func (s *Service) delayFence(o countOrder, activated bool) func() error {
	return func() error {
		j := &s.state().Job
		if j.Job.Job != o.Job || j.Activated != activated || !restoring(s.Node.Image().TopicByID(o.Target.Topic)) {
			return errStale
		}
		return nil
	}
}
