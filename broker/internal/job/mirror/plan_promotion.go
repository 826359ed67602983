package mirror

import (
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/coord"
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
func rehearsePromotion(s *Service, spec wire.MirrorSpec, done func(any, error)) {
	req := &wire.AlterMirrorRequest{Action: wire.MirrorPromote, Spec: spec}
	if len(spec.Topics) > 0 {
		req.Action = wire.MirrorPromoteTopics
	}
	h := &rehearsal{blockers: []string{}}
	rec, _, err := altered(s.Image(), req)
	if h.note(err); err != nil || rec.state != wire.MirrorDraining {
		done(h.blockers, nil)
		return
	}
	r := &round{runner: newRunner(s, rec, nil), dryRun: true}
	h.r = r
	checks := []func(func(error)){h.checkCopies, r.syncTopics}
	if rec.FromKafka() {
		checks = append(checks, h.watchSource, h.checkStandstill, h.checkMembers, aclCopier{r}.sync)
	} else {
		checks = append(checks, r.setSourceRole("sealed"), h.checkDelays, h.checkGroups)
	}
	steps := []func(func(error)){r.listSource, r.observe}
	for _, check := range checks {
		steps = append(steps, func(done func(error)) {
			check(func(err error) {
				h.note(err)
				done(nil)
			})
		})
	}
	chain(func(err error) {
		r.close()
		h.note(err)
		done(h.blockers, nil)
	}, steps...)
}

func (h *rehearsal) note(err error) {
	if err != nil && len(h.blockers) < maxBlockers && !slices.Contains(h.blockers, err.Error()) {
		h.blockers = append(h.blockers, err.Error())
	}
}

// checkCopies notes the partitions for which a promotion would wait, and gaps.
func (h *rehearsal) checkCopies(done func(error)) {
	for _, p := range h.r.status.Partitions {
		if p.Error != "" && !p.Forked && h.r.promotes(p.Topic) {
			h.note(fmt.Errorf("%s/%d: %s", p.Topic, p.ID.Partition, p.Error))
		}
	}
	if gap := firstGap(h.r.Image(), h.r.Name, h.r.only); gap != "" {
		h.note(errors.New(gap))
	}
	done(nil)
}

func (h *rehearsal) watchSource(done func(error)) {
	finish := func(err error) {
		if err == errWait { // topics or groups have come or gone, which only delays a promotion
			err = nil
		}
		done(err)
	}
	h.checkStill(func(err error) {
		if err != errWait {
			done(err)
			return
		}
		h.r.Wheel.At(h.r.Now().Mono+stillFor, func() { h.r.post(func() { h.checkStill(finish) }) })
	})
}

// checkStandstill runs the checks that need the marks of watchSource.
func (h *rehearsal) checkStandstill(done func(error)) {
	if h.r.manager.still.marks == nil {
		done(nil)
		return
	}
	h.syncTopics(func(err error) {
		h.note(err)
		h.checkStarts(done)
	})
}

// checkDelays includes the partitions that a promotion would first have to link.
func (h *rehearsal) checkDelays(done func(error)) {
	var unlinked []wire.MirrorPartition
	for _, t := range h.r.topics {
		for n := len(h.r.progressOf(t.Name)); n < len(t.Partitions); n++ {
			id := wire.PartitionID{Partition: int32(n)}
			unlinked = append(unlinked, wire.MirrorPartition{Topic: t.Name, ID: id, SourceTopic: t.ID})
		}
	}
	h.r.status.Partitions = append(h.r.status.Partitions, unlinked...)
	h.r.checkDelays(done)
}

func (h *rehearsal) checkGroups(done func(error)) {
	groupMarks(h.r, done, func(map[mark]wire.Offset, []sourceGroup) { done(nil) })
}

func (h *rehearsal) checkMembers(done func(error)) {
	shards := h.r.Image().TopicByID(coord.GroupsTopic)
	if shards == nil {
		done(nil)
		return
	}
	each(h.r.Service, h.groups, func(g sourceGroup, done func(error)) {
		done = about(fmt.Sprintf("offsets of group %q", g.name), done)
		leader := shards.States[wire.ShardOf(g.name, len(shards.States))].Leader
		if leader == wire.NoNode {
			done(wire.CodeCoordinatorUnavailable)
			return
		}
		var resp wire.DescribeGroupResponse
		h.r.Net.Call(leader, peer.Service, &wire.DescribeGroupRequest{Group: g.name}, &resp, h.r.then(func(err error) {
			if wire.CodeOf(err) == wire.CodeUnknownGroup {
				err = nil
			} else if err == nil && len(resp.Members) > 0 {
				err = errLocalMembers
			}
			done(err)
		}))
	}, done)
}
