package mirror

import (
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// maxBlockers bounds the report of a rehearsal.
const maxBlockers = 100

// A rehearsal is the dry run of a promotion. It takes the drain's checks, and goes on after each refusal.
type rehearsal struct {
	drain
	blockers []string
}

// rehearsePromotion covers spec.Topics, or without them the whole mirror.
func rehearsePromotion(co *task.Coro, s *host, spec wire.MirrorSpec) (blockers []string) {
	req := &wire.AlterMirrorRequest{Action: wire.MirrorPromote, Spec: spec}
	if len(spec.Topics) > 0 {
		req.Action = wire.MirrorPromoteTopics
	}
	h := &rehearsal{blockers: []string{}}
	rec, _, err := altered(s.Image(), req, s.Keys)
	if err == nil && rec.state == wire.MirrorDraining {
		h.r = newDryRun(s, rec)
		defer h.r.close()
		err = co.Steps(h.r.listSource, h.r.observe, h.check)
	}
	h.note(err)
	return h.blockers
}

func (h *rehearsal) check(co *task.Coro) error {
	h.checkCopies()
	h.note(h.r.syncTopics(co))
	if !h.r.FromKafka() {
		h.note(h.r.sealSource(co))
		h.note(h.r.copier().syncAccess(co))
		h.note(h.checkDelays(co))
		_, _, err := h.r.groupMarks(co)
		return err
	}
	h.note(h.watchSource(co))
	if h.r.manager.still.marks != nil {
		h.note(h.syncTopics(co))
		h.note(h.checkStarts(co))
	}
	var groups []string
	for _, g := range h.groups {
		groups = append(groups, g.name)
	}
	h.note(h.r.checkMembers(co, groups))
	return aclCopier(h.r.copier()).sync(co)
}

func (h *rehearsal) note(err error) {
	if err != nil && len(h.blockers) < maxBlockers && !slices.Contains(h.blockers, err.Error()) {
		h.blockers = append(h.blockers, err.Error())
	}
}

// checkCopies notes the partitions for which a promotion would wait, and gaps.
func (h *rehearsal) checkCopies() {
	for _, p := range h.r.status.Partitions {
		if p.Error != "" && !p.Forked && h.r.promotes(p.Topic) {
			h.note(fmt.Errorf("%s/%d: %s", p.Topic, p.ID.Partition, p.Error))
		}
	}
	if gap := firstGap(h.r.Image(), h.r.Name, h.r.only); gap != "" {
		h.note(errors.New(gap))
	}
}

func (h *rehearsal) watchSource(co *task.Coro) error {
	if err := h.checkStill(co); err != errWait {
		return err
	}
	co.Sleep(stillFor)
	if err := h.checkStill(co); err != errWait {
		return err
	}
	return nil // topics or groups have come or gone, which only delays a promotion
}

// checkDelays includes the partitions that a promotion would first have to link.
func (h *rehearsal) checkDelays(co *task.Coro) error {
	var unlinked []wire.MirrorPartition
	for _, t := range h.r.topics {
		for n := len(h.r.progressOf(t.Name)); n < len(t.Partitions); n++ {
			id := wire.PartitionID{Partition: int32(n)}
			unlinked = append(unlinked, wire.MirrorPartition{Topic: t.Name, ID: id, SourceTopic: t.ID})
		}
	}
	h.r.status.Partitions = append(h.r.status.Partitions, unlinked...)
	return h.r.checkDelays(co)
}

// checkMembers refuses groups that have members in this cluster.
func (s *host) checkMembers(co *task.Coro, groups []string) error {
	shards := s.Image().TopicByID(coord.GroupsTopic)
	if shards == nil {
		return nil
	}
	return each(co, groups, func(co *task.Coro, group string) error {
		leader := shards.States[wire.ShardOf(group, len(shards.States))].Leader
		return about(fmt.Sprintf("offsets of group %q", group), s.checkGroup(co, leader, group))
	})
}

func (s *host) checkGroup(co *task.Coro, leader wire.NodeID, group string) error {
	if leader == wire.NoNode {
		return wire.CodeCoordinatorUnavailable
	}
	var resp wire.DescribeGroupResponse
	err := s.callPeer(co, leader, &wire.DescribeGroupRequest{Group: group}, &resp)
	switch {
	case wire.CodeOf(err) == wire.CodeUnknownGroup:
		return nil
	case err == nil && len(resp.Members) > 0:
		return errLocalMembers
	}
	return err
}
