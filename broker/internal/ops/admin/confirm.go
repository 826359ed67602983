package admin

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// governedByMinRacks returns the topics whose min.insync.racks cmd has set or unset. It does
// not ask whether the value changed, so that a repeated command waits like the first.
func governedByMinRacks(image *coord.Image, cmd coord.Command) (topics []*coord.Topic) {
	switch c := cmd.(type) {
	case coord.As:
		return governedByMinRacks(image, c.Command)
	case coord.AlterTopic:
		if t := image.TopicByID(c.ID); t != nil && !c.ValidateOnly && namesMinRacks(c.Set, c.Unset) {
			return []*coord.Topic{t}
		}
	case coord.AlterDefaults:
		if c.ValidateOnly || !namesMinRacks(c.Set, c.Unset) {
			return nil
		}
		for t := range image.AllTopics() {
			if !t.Trashed() && !namesMinRacks(t.Settings, nil) {
				topics = append(topics, t)
			}
		}
	}
	return topics
}

func namesMinRacks(set []wire.Setting, unset []string) bool {
	return slices.Contains(unset, coord.KeyMinRacks) ||
		slices.ContainsFunc(set, func(s wire.Setting) bool { return s.Key == coord.KeyMinRacks })
}

const keyBacklogGroups = "backlog.groups"

// setBy returns the topic on which cmd has set one of the keys, or nil.
func setBy(image *coord.Image, cmd coord.Command, keys ...string) *coord.Topic {
	switch c := cmd.(type) {
	case coord.As:
		return setBy(image, c.Command, keys...)
	case coord.AlterTopic:
		named := slices.ContainsFunc(coord.CanonicalSettings(c.Set), func(s wire.Setting) bool { return slices.Contains(keys, s.Key) })
		if named && !c.ValidateOnly {
			return image.TopicByID(c.ID)
		}
	}
	return nil
}

// ConfirmSettings waits for the brokers where the commands name min.insync.racks, backlog.groups
// or a hold. It submits none.
func (s *Topics) ConfirmSettings(commands []coord.Command, done func(error)) {
	image := s.Node.Image()
	var racks, backlogs, holds []*coord.Topic
	for _, cmd := range commands {
		racks = append(racks, governedByMinRacks(image, cmd)...)
		if t := setBy(image, cmd, keyBacklogGroups); t != nil && t.Config.BacklogGroups != "" {
			backlogs = append(backlogs, t)
		}
		if t := setBy(image, cmd, coord.KeyHold, coord.KeyHoldUntil); t != nil && t.Config.Held() {
			holds = append(holds, t)
		}
	}
	then := func(next func()) func(error) {
		return func(err error) {
			if err != nil {
				done(err)
				return
			}
			next()
		}
	}
	s.confirm(image, coord.KeyMinRacks, racks, then(func() {
		s.confirm(image, keyBacklogGroups, backlogs, then(func() {
			s.confirm(image, "the hold", holds, then(func() { s.awaitReplicas(image, holds, done) }))
		}))
	}))
}

// awaitReplicas calls done once no replica of the topics deletes records by older metadata than
// image. A silent broker may be a replaced leader, which stops by itself.
func (s *Topics) awaitReplicas(image *coord.Image, topics []*coord.Topic, done func(error)) {
	var nodes []wire.NodeID
	for _, t := range topics {
		for _, p := range t.States {
			nodes = append(nodes, p.Replicas...)
		}
	}
	if len(nodes) == 0 {
		done(nil)
		return
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	errs := make([]error, len(nodes))
	req := &peer.DescribeReplicasRequest{Index: image.Version()}
	stopped := s.Node.Now().Mono + node.IsolationDelay
	s.Node.Broadcast(nodes, req, func(i int, _ wire.Message, err error) { errs[i] = err }, func() {
		if cmp.Or(errs...) == nil {
			done(nil)
			return
		}
		s.Node.After(stopped-s.Node.Now().Mono, func() { done(nil) })
	})
}

// confirm fails with TIMEOUT unless each partition of topics that a setting binds has
// a leader which has applied image. Until then it may commit in fewer racks, or delete records.
// So may the fenced last leader of a partition that now has none.
func (s *Topics) confirm(image *coord.Image, key string, topics []*coord.Topic, done func(error)) {
	const pending = "%s is stored, but may not be in force yet: "
	var leaders []wire.NodeID
	for _, t := range topics {
		for _, p := range t.States {
			switch {
			case key == coord.KeyMinRacks && t.MinRacks(p) <= 1:
			case p.Leader == wire.NoNode: // not named, since the caller may not see the topic
				done(wire.Errorf(wire.CodeTimeout, pending+"a partition has no leader; see `teralog cluster health`", key))
				return
			case !slices.Contains(leaders, p.Leader):
				leaders = append(leaders, p.Leader)
			}
		}
	}
	if len(leaders) == 0 {
		done(nil)
		return
	}
	errs := make([]error, len(leaders))
	s.Node.Broadcast(leaders, &peer.DescribeReplicasRequest{Index: image.Version()}, func(i int, _ wire.Message, err error) {
		if err != nil {
			errs[i] = wire.Errorf(wire.CodeTimeout, pending+"node %d has not confirmed it; repeat the change", key, leaders[i])
		}
	}, func() { done(cmp.Or(errs...)) })
}
