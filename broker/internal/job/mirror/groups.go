package mirror

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A sourceGroup is a group and the address of its coordinator.
type sourceGroup struct{ name, addr string }

var errLocalMembers = refusef("it has members in this cluster, so it cannot take the source's offsets; " +
	"stop them, or leave it out of --groups")

// syncGroups copies the offsets that the source's groups have in mirrored topics.
func (r *round) syncGroups(done func(error)) {
	if len(r.Groups) == 0 || len(r.status.Partitions) == 0 {
		done(nil)
		return
	}
	r.listGroups(done, func(groups []sourceGroup) { r.copyOffsets(groups, done) })
}

func (r *round) copyOffsets(groups []sourceGroup, done func(error)) {
	bySource := map[wire.PartitionID]wire.MirrorPartition{}
	for _, p := range r.status.Partitions {
		if r.failureOf(p.ID) == nil && !p.Forked && r.promotes(p.Topic) { // else the offsets count other records
			bySource[wire.PartitionID{Topic: p.SourceTopic, Partition: p.ID.Partition}] = p
		}
	}
	each(r.Service, groups, func(g sourceGroup, done func(error)) {
		r.syncGroup(g, bySource, about(fmt.Sprintf("offsets of group %q", g.name), done))
	}, done)
}

func (r *round) listGroups(fail func(error), use func([]sourceGroup)) {
	var found wire.FindCoordinatorResponse
	r.source.ask(&wire.FindCoordinatorRequest{Kind: wire.GroupCoordinator}, &found, onSuccess(fail, func() {
		var groups []sourceGroup
		requests := make([]wire.ListGroupsRequest, len(found.Shards))
		for i := range requests {
			requests[i].Shard = int32(i)
		}
		each(r.Service, requests, func(req wire.ListGroupsRequest, done func(error)) {
			var resp wire.ListGroupsResponse
			addr := found.Shards[req.Shard].Addr
			if addr == "" {
				done(fmt.Errorf("group coordinator %d of the source has no leader", req.Shard))
				return
			}
			r.source.call(addr, &req, &resp, onSuccess(done, func() {
				for _, g := range resp.Groups {
					_, linked := r.activeLink(g.Name) // redrives keep their progress under the topic's name
					if !g.Temporary && (r.matchesGroup(g.Name) || linked && wire.IsDeadLetterTopic(g.Name)) {
						groups = append(groups, sourceGroup{g.Name, addr})
					}
				}
				done(nil)
			}))
		}, onSuccess(fail, func() { use(groups) }))
	}))
}

// syncGroup caps each offset at what has been copied. The last round of a drain
// waits for offsets that a transaction has pending.
func (r *round) syncGroup(g sourceGroup, bySource map[wire.PartitionID]wire.MirrorPartition, done func(error)) {
	var resp wire.OffsetFetchResponse
	r.source.call(g.addr, &wire.OffsetFetchRequest{Group: g.name, Stable: r.state == wire.MirrorDraining}, &resp, onSuccess(done, func() {
		req := &wire.OffsetCommitRequest{GroupMember: wire.GroupMember{Group: g.name, Generation: -1}}
		for _, o := range resp.Offsets {
			p, mirrored := bySource[o.ID]
			if mirrored && o.Code != wire.CodeOK {
				done(o.Code)
				return
			}
			if mirrored && p.End >= 0 {
				offset := max(min(o.Offset, p.End), -1) // a reset to none must replace the offset copied before
				req.Offsets = append(req.Offsets, wire.GroupOffset{ID: p.ID, Offset: offset, Epoch: wire.NoEpoch, Metadata: o.Metadata})
			}
		}
		if r.stopped || len(req.Offsets) == 0 || slices.Equal(req.Offsets, r.manager.copied[g.name]) {
			done(nil)
			return
		}
		r.CallCoordinator(wire.GroupCoordinator, g.name, req, r.then(func(err error) {
			if r.FromKafka() && r.state == wire.MirrorDraining && wire.CodeOf(err) == wire.CodeGroupNotEmpty {
				err = errLocalMembers
			}
			if err == nil || wire.CodeOf(err) == wire.CodeGroupNotEmpty { // local members keep their own offsets
				r.manager.copied[g.name], err = req.Offsets, nil
			}
			done(err)
		}))
	}))
}
