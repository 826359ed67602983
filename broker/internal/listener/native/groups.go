package native

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// groupHandlers translates the requests to a group coordinator.
type groupHandlers struct{ groups *coordinators.Groups }

func (h groupHandlers) join(who *admission.Caller, req *wire.JoinGroupRequest, reply func(wire.Message, error)) {
	h.groups.Join(req, who.Addr, func(a wire.GroupAssignment, err error) { reply(&wire.JoinGroupResponse{GroupAssignment: a}, err) })
}

func (h groupHandlers) sync(_ *admission.Caller, req *wire.SyncGroupRequest, reply func(wire.Message, error)) {
	h.groups.Sync(req.GroupMember, func(err error) { reply(&wire.SyncGroupResponse{}, err) })
}

func (h groupHandlers) heartbeat(_ *admission.Caller, req *wire.GroupHeartbeatRequest, reply func(wire.Message, error)) {
	h.groups.CountRetries(req.GroupMember, req.Retries)
	h.groups.Heartbeat(req.GroupMember, time.Duration(req.MaxWaitMillis)*time.Millisecond, func(a wire.GroupAssignment, err error) {
		reply(&wire.GroupHeartbeatResponse{GroupAssignment: a}, err)
	})
}

func (h groupHandlers) leave(_ *admission.Caller, req *wire.LeaveGroupRequest, reply func(wire.Message, error)) {
	h.groups.CountRetries(req.GroupMember, req.Retries)
	h.groups.Leave(req.GroupMember, func(err error) { reply(&wire.LeaveGroupResponse{}, err) })
}

// checkOffsets refuses the negative offsets that only Kafka's clients may store.
func checkOffsets(offsets []wire.GroupOffset) error {
	for _, o := range offsets {
		if o.Offset < -1 {
			return wire.Errorf(wire.CodeInvalidRequest, "offset %d is negative", o.Offset)
		}
	}
	return nil
}

func (h groupHandlers) commitOffsets(_ *admission.Caller, req *wire.OffsetCommitRequest, reply func(wire.Message, error)) {
	if err := checkOffsets(req.Offsets); err != nil {
		reply(nil, err)
		return
	}
	h.groups.CommitInOrder(req.GroupMember, req.Offsets, req.Order, func(err error) { reply(&wire.OffsetCommitResponse{}, err) })
}

// commitMirrored stores the offsets that a mirror has copied from its source.
func (h groupHandlers) commitMirrored(req *wire.OffsetCommitRequest, reply func(wire.Message, error)) {
	h.groups.Commit(req.GroupMember, req.Offsets, func(err error) { reply(&wire.OffsetCommitResponse{}, err) })
}

func (h groupHandlers) fetchOffsets(_ *admission.Caller, req *wire.OffsetFetchRequest, reply func(wire.Message, error)) {
	h.groups.Fetch(req.Group, req.Partitions, req.Stable, func(offsets []wire.FetchedOffset, err error) {
		for i := range offsets {
			offsets[i].Offset = max(offsets[i].Offset, -1) // Kafka's clients may store any negative number
		}
		reply(&wire.OffsetFetchResponse{Offsets: offsets}, err)
	})
}

func (h groupHandlers) list(_ *admission.Caller, req *wire.ListGroupsRequest, reply func(wire.Message, error)) {
	h.groups.ListShard(req.Shard, func(groups []wire.GroupSummary, err error) {
		reply(&wire.ListGroupsResponse{Groups: groups}, shard.ListingError(err))
	})
}

func (h groupHandlers) describe(_ *admission.Caller, req *wire.DescribeGroupRequest, reply func(wire.Message, error)) {
	h.groups.DescribeLag(req.Group, func(d *wire.GroupDescription, err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		reply(&wire.DescribeGroupResponse{GroupDescription: *d}, nil)
	})
}

func (h groupHandlers) delete(_ *admission.Caller, req *wire.DeleteGroupRequest, reply func(wire.Message, error)) {
	done := func(err error) { reply(&wire.DeleteGroupResponse{}, err) }
	if len(req.Partitions) > 0 {
		h.groups.DeleteAllOrNone(req.Group, req.Partitions, done)
	} else {
		h.groups.Delete(req.Group, done)
	}
}
