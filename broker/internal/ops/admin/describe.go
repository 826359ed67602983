package admin

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// describeTimeout bounds the wait for another broker's figures.
const describeTimeout = time.Second

// Describe describes topics. Without a controller it marks the response as stale, but
// does not claim that a topic is unknown.
func (s *Topics) Describe(who *admission.Caller, req *wire.DescribeTopicsRequest, reply func(wire.Message, error)) {
	s.Node.Barrier(func(err error) {
		image := s.Node.Image()
		if err != nil && LacksTopic(image, req.Topics) {
			reply(nil, err)
			return
		}
		s.DescribeIn(image, req.Topics, func(topics []wire.TopicDescription) {
			if len(req.Topics) == 1 && topics[0].Code == wire.CodeOK { // those of many might not fit a response
				topics[0].Origins = s.Security.Origins(who, image, topics[0].Name)
			}
			reply(&wire.DescribeTopicsResponse{Topics: topics, Stale: err != nil}, nil)
		})
	})
}

// DescribeIn describes the named topics, which may include the audit trail, or all of users, with their leaders' figures.
func (s *Topics) DescribeIn(image *coord.Image, names []string, done func([]wire.TopicDescription)) {
	var topics []wire.TopicDescription
	var ids []wire.PartitionID
	for name, t := range SelectTopics(image, names, len(names) == 0) {
		if trail := image.TopicByID(coord.AuditTopic); trail != nil && name == trail.Name { // users manage its settings
			t = trail
		}
		d := wire.TopicDescription{Name: name, Code: wire.CodeUnknownTopic}
		if t != nil {
			d.Code, d.ID, d.Created, d.Settings, d.Replicas = wire.CodeOK, t.ID, t.Created, describedSettings(t, image.Level()), ReplicaSets(t)
			d.Unset = t.Config.Unset()
			ids = appendPartitionIDs(ids, t)
		}
		topics = append(topics, d)
	}
	s.describePartitions(image, ids, false, describeTimeout, func(all []wire.PartitionDescription) {
		for i := range topics {
			n := len(topics[i].Replicas)
			topics[i].Partitions, all = all[:n:n], all[n:]
		}
		done(topics)
	})
}

// describedSettings lists the settings in force, and then those of Kafka that have no effect.
// It leaves out those above the feature level, which the controller would refuse
// from a client that copies the topic.
func describedSettings(t *coord.Topic, level coord.Level) (all []wire.Setting) {
	const maxBytes = 200 // a list of replicas can have 32 KiB, and all topics must fit one response
	known := coord.TopicSettings()
	for n, s := range t.Config.Settings() {
		if known[n].Level <= level {
			all = append(all, s)
		}
	}
	for _, s := range kafkaconfig.Ineffective(t.Settings) {
		if len(s.Value) > maxBytes {
			s.Value = s.Value[:maxBytes] + "..."
		}
		all = append(all, s)
	}
	return all
}

func appendPartitionIDs(ids []wire.PartitionID, t *coord.Topic) []wire.PartitionID {
	for n := range t.States {
		ids = append(ids, wire.PartitionID{Topic: t.ID, Partition: int32(n)})
	}
	return ids
}

// describePartitions asks the leaders for the state of partitions that are in
// image. The result is parallel to ids, with -1 for what is not known in time.
func (s *Topics) describePartitions(image *coord.Image, ids []wire.PartitionID, beforeGrowth bool, timeout time.Duration, done func([]wire.PartitionDescription)) {
	all, byLeader := make([]wire.PartitionDescription, len(ids)), map[wire.NodeID][]int{}
	for i, id := range ids {
		switch leader := image.Partition(id).Leader; leader {
		case s.Node.ID():
			all[i] = s.Node.DescribeReplica(image, id, beforeGrowth)
		case wire.NoNode:
			all[i] = node.DescribeFromMetadata(image, id, wire.CodeOffline)
		default:
			all[i], byLeader[leader] = node.DescribeFromMetadata(image, id, wire.CodeTimeout), append(byLeader[leader], i)
		}
	}
	responded := work.Countdown(len(byLeader)+1, func() { done(all) })
	defer responded()
	for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
		req, resp := &peer.DescribeReplicasRequest{Index: image.Version(), BeforeGrowth: beforeGrowth}, new(peer.DescribeReplicasResponse)
		for _, i := range byLeader[leader] {
			req.Partitions = append(req.Partitions, ids[i])
		}
		var first sync.Once
		cancel := s.Node.After(timeout, func() { first.Do(responded) })
		s.Node.Net().Call(leader, peernet.Service, req, resp, func(err error) {
			cancel()
			first.Do(func() {
				if err == nil && len(resp.Replicas) == len(req.Partitions) {
					for k, i := range byLeader[leader] {
						all[i] = resp.Replicas[k]
					}
				}
				responded()
			})
		})
	}
}

// LacksTopic reports whether any of the names is unknown in image.
func LacksTopic(image *coord.Image, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return image.Topic(name) == nil })
}

// ReplicaSets returns the replicas and the ISR of each partition.
func ReplicaSets(t *coord.Topic) []wire.ReplicaSet {
	sets := make([]wire.ReplicaSet, len(t.States))
	for n, p := range t.States {
		sets[n] = wire.ReplicaSet{Replicas: p.Replicas, ISR: p.ISR}
	}
	return sets
}

// SelectTopics yields all topics by name, or the named ones in that order, with
// nil for an unknown name.
func SelectTopics(image *coord.Image, names []string, all bool) iter.Seq2[string, *coord.Topic] {
	return func(yield func(string, *coord.Topic) bool) {
		if all {
			for _, t := range image.Topics() {
				if !yield(t.Name, t) {
					return
				}
			}
			return
		}
		for _, name := range names {
			if !yield(name, image.Topic(name)) {
				return
			}
		}
	}
}
