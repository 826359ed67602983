package backup

import (
	"fmt"
	"maps"
	"slices"

	sharestate "github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// offsetsTable names the items of a manifest that hold a group's offsets at the mirrors' cuts.
// They never enter the metadata.
const offsetsTable = "backup.offsets"

const parallelGroups = 16

func appendOffsets(b []byte, offsets []wire.GroupOffset) []byte {
	b = wire.AppendCount(b, len(offsets))
	for _, o := range offsets {
		b = wire.Append32(wire.Append64(b, o.ID.Topic), o.ID.Partition)
		b = wire.AppendBytes(wire.Append64(b, o.Offset), []byte(o.Metadata))
	}
	return b
}

func readOffsets(r *wire.Reader) (offsets []wire.GroupOffset) {
	for range r.Count(21) {
		id := wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
		offsets = append(offsets, wire.GroupOffset{ID: id, Offset: wire.Offset(r.I64()), Epoch: wire.NoEpoch, Metadata: string(r.Bytes())})
	}
	return offsets
}

// cutOffsets returns the items of offsetsTable by group.
func cutOffsets(m *repo.Manifest) (map[string][]wire.GroupOffset, error) {
	all := map[string][]wire.GroupOffset{}
	for _, item := range m.Items {
		if item.Table != offsetsTable {
			continue
		}
		r := wire.NewReader(item.Value)
		all[item.Key] = readOffsets(r)
		if err := r.Finish(); err != nil {
			return nil, invalid("the backup has malformed offsets of group %.80q: %v", item.Key, err)
		}
	}
	return all, nil
}

// restoreOffsets makes the groups fit the copies that are still closed, so it may be repeated. In
// @groups the mirrored offsets trail the cut, and those of the standby's own consumers may be beyond it.
func (d *driver) restoreOffsets(image *coord.Image) error {
	ends := map[wire.PartitionID]wire.Offset{}
	for _, p := range d.plan.partitions {
		if isCopy(p.Topic) && restoring(image.TopicByID(p.ID.Topic)) {
			ends[p.ID] = p.End
		}
	}
	if !d.wholeCluster() || !d.plan.Version3 || len(ends) == 0 {
		return nil
	}
	atCut, err := cutOffsets(d.plan.Manifest)
	if err != nil {
		return err
	}
	groups, err := d.openGroups(image)
	if err != nil {
		return err
	}
	groups = slices.AppendSeq(groups, maps.Keys(atCut))
	slices.Sort(groups)
	var refusal error
	err = task.Each(d.co, parallelGroups, slices.Compact(groups), func(co *task.Coro, group string) error {
		switch err := d.fitGroup(co, group, atCut[group], ends); {
		case lasting(err), wire.CodeOf(err) == wire.CodeGroupLimit: // the restore can no longer be cancelled
			refusal = fmt.Errorf("%.80q: %w", group, err)
		case wire.CodeOf(err) == wire.CodeGroupNotEmpty:
			return waiting("stop the members of group %.80q, so that its offsets can be restored", group)
		case err != nil:
			return waiting("restore the offsets of group %.80q: %v", group, err)
		}
		return nil
	})
	if err != nil || refusal == nil {
		return err
	}
	return d.update(func(st *state) {
		st.Job.warn("groups refused the offsets of the mirror's cut, such as " + text(refusal) + ".")
	})
}

// openGroups starts the group coordinators, and lists their groups.
func (d *driver) openGroups(image *coord.Image) (names []string, _ error) {
	t := image.TopicByID(coord.GroupsTopic)
	if t == nil {
		return nil, nil
	}
	if err := d.importTopics(finishImport(t, false)); err != nil {
		return nil, err
	}
	for shard, p := range t.States {
		var resp wire.ListGroupsResponse
		err := d.call(d.co, p.Leader, &wire.ListGroupsRequest{Shard: int32(shard)}, &resp)
		if err != nil && wire.CodeOf(err) != wire.CodeCorrupt { // health reports a damaged shard
			return nil, waiting("list the groups of coordinator %d: %v", shard, err)
		}
		for _, g := range resp.Groups {
			names = append(names, g.Name)
		}
	}
	return names, nil
}

func (d *driver) fitGroup(co *task.Coro, group string, atCut []wire.GroupOffset, ends map[wire.PartitionID]wire.Offset) error {
	node, err := task.Await(co, func(done func(wire.NodeID, error)) {
		d.s.Locator.Find(wire.GroupCoordinator, group, func(n wire.NodeID, _ int32, err error) { done(n, err) })
	})
	if err != nil {
		return err
	}
	var stored wire.OffsetFetchResponse
	if err := d.call(co, node, &wire.OffsetFetchRequest{Group: group}, &stored); err != nil {
		return err
	}
	req := &wire.OffsetCommitRequest{Group: group, Generation: -1, Offsets: fit(stored.Offsets, atCut, ends)}
	if len(req.Offsets) == 0 {
		return nil
	}
	if err := co.Wait(d.s.Node.Barrier); err != nil {
		return err
	}
	if _, err := d.current(); err != nil { // a successor may have opened the topics
		return err
	}
	return d.call(co, node, req, new(wire.OffsetCommitResponse))
}

// fit returns what a group must commit in the partitions of ends.
func fit(stored []wire.FetchedOffset, atCut []wire.GroupOffset, ends map[wire.PartitionID]wire.Offset) (due []wire.GroupOffset) {
	replaced := map[wire.PartitionID]bool{}
	for _, o := range atCut {
		if _, ok := ends[o.ID]; ok {
			due = append(due, o)
			replaced[o.ID] = true
		}
	}
	for _, o := range stored {
		end, ok := ends[o.ID]
		if !ok || replaced[o.ID] {
			continue
		}
		if offset, metadata := sharestate.Clip(o.Offset, o.Metadata, end); offset != o.Offset || metadata != o.Metadata {
			due = append(due, wire.GroupOffset{ID: o.ID, Offset: offset, Epoch: wire.NoEpoch, Metadata: metadata})
		}
	}
	return due
}
