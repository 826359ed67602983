package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A sourceGroup is a group and the address of its coordinator.
type sourceGroup struct {
	name, addr string
	unfit      error // why this cluster cannot store its offsets; set by groupMarks
}

// checkFit refuses a Kafka group's offset that this cluster would refuse for good.
func checkFit(group string, o wire.GroupOffset) error {
	err := wire.CheckGroupName(group)
	if err == nil && len(o.Metadata) > wire.MaxCommitMetadata {
		err = fmt.Errorf("group %q has %d bytes of commit metadata; the limit is %d", group, len(o.Metadata), wire.MaxCommitMetadata)
	}
	if err != nil {
		return host.Refusef("%v; delete the group in the source, or leave it out of --groups", err)
	}
	return nil
}

// syncGroups copies the offsets that the source's groups have in mirrored topics.
func (r *round) syncGroups(co *task.Coro) error {
	if len(r.Groups) == 0 || len(r.status.Partitions) == 0 {
		return nil
	}
	groups, err := r.listGroups(co)
	if err != nil {
		return err
	}
	return cmp.Or(r.copyOffsets(co, groups), r.clearUncopiedOffsets(co))
}

func (r *round) copyOffsets(co *task.Coro, groups []sourceGroup) error {
	bySource := map[wire.PartitionID]wire.MirrorPartition{}
	for _, p := range r.status.Partitions {
		if checkpoint.CopiesOffsets(&r.status, p.Topic) {
			continue
		}
		if r.FailureOf(p.ID) == nil && !p.Forked && r.Promotes(p.Topic) { // else the offsets count other records
			bySource[wire.PartitionID{Topic: p.SourceTopic, Partition: p.ID.Partition}] = p
		}
	}
	if len(bySource) == 0 {
		return nil
	}
	return eachGroup(co, groups, func(co *task.Coro, g sourceGroup) error { return r.syncGroup(co, g, bySource) })
}

func eachGroup(co *task.Coro, groups []sourceGroup, f func(*task.Coro, sourceGroup) error) error {
	return host.Each(co, groups, func(co *task.Coro, g sourceGroup) error {
		return host.About(fmt.Sprintf("offsets of group %q", g.name), f(co, g))
	})
}

func (r *round) listGroups(co *task.Coro) (groups []sourceGroup, err error) {
	var found wire.FindCoordinatorResponse
	if err := r.Upstream.Ask(co, &wire.FindCoordinatorRequest{Kind: wire.GroupCoordinator}, &found); err != nil {
		return nil, err
	}
	requests := make([]wire.ListGroupsRequest, len(found.Shards))
	for i := range requests {
		requests[i].Shard = int32(i)
	}
	err = host.Each(co, requests, func(co *task.Coro, req wire.ListGroupsRequest) error {
		var resp wire.ListGroupsResponse
		addr := found.Shards[req.Shard].Addr
		if addr == "" {
			return fmt.Errorf("group coordinator %d of the source has no leader", req.Shard)
		}
		if err := r.Upstream.Call(co, addr, &req, &resp); err != nil {
			return err
		}
		for _, g := range resp.Groups {
			_, linked := r.activeLink(g.Name) // redrives keep their progress under the topic's name
			if !g.Temporary && (r.MatchesGroup(g.Name) || linked && wire.IsDeadLetterTopic(g.Name)) {
				groups = append(groups, sourceGroup{name: g.Name, addr: addr})
			}
		}
		return nil
	})
	return groups, err
}

// fetchOffsets reads a group's offsets. During a drain, those that a transaction has pending have an error code.
func (r *round) fetchOffsets(co *task.Coro, g sourceGroup) ([]wire.FetchedOffset, error) {
	var resp wire.OffsetFetchResponse
	req := &wire.OffsetFetchRequest{Group: g.name, Stable: r.State == wire.MirrorDraining}
	err := r.Upstream.Call(co, g.addr, req, &resp)
	return resp.Offsets, err
}

// syncGroup caps each offset at what has been copied.
func (r *round) syncGroup(co *task.Coro, g sourceGroup, bySource map[wire.PartitionID]wire.MirrorPartition) error {
	offsets, err := r.fetchOffsets(co, g)
	if err != nil {
		return err
	}
	req := &wire.OffsetCommitRequest{Group: g.name, Generation: -1, Order: r.CommitOrder(0)}
	for _, o := range offsets {
		p, mirrored := bySource[o.ID]
		if mirrored && o.Code != wire.CodeOK {
			return o.Code
		}
		if mirrored && p.End >= 0 {
			offset, metadata := state.Clip(o.Offset, o.Metadata, p.End)
			offset = max(offset, -1) // a reset to none must replace the offset copied before
			req.Offsets = append(req.Offsets, wire.GroupOffset{ID: p.ID, Offset: offset, Epoch: wire.NoEpoch, Metadata: metadata})
		}
	}
	if r.Stopped || len(req.Offsets) == 0 || slices.Equal(req.Offsets, r.reconciler.copied[g.name]) {
		return nil
	}
	err = co.Wait(func(done func(error)) { r.CallCoordinator(wire.GroupCoordinator, g.name, req, done) })
	switch hasMembers := wire.CodeOf(err) == wire.CodeGroupNotEmpty; {
	case hasMembers && r.FromKafka() && r.State == wire.MirrorDraining:
		return host.ErrLocalMembers
	case r.State == wire.MirrorDraining && slices.Contains([]wire.Code{wire.CodeInvalidName, wire.CodeTooLarge, wire.CodeGroupLimit}, wire.CodeOf(err)):
		return host.Refusef("%v", err) // waiting would not help
	case hasMembers && r.Failback: // they may be left from before the loss of this site
		return nil
	case err != nil && !hasMembers: // local members keep their own offsets
		return err
	}
	r.reconciler.copied[g.name] = req.Offsets
	return nil
}
