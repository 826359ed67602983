package admin

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// AlterTopic changes a topic.
func (s *Service) AlterTopic(who *admission.Caller, req *wire.AlterTopicRequest, reply func(wire.Message, error)) {
	s.change(who, &wire.AlterTopicResponse{}, reply, func(image *coord.Image) (coord.Command, error) {
		if t := image.Topic(req.Name); t != nil && req.Action == wire.TopicAddPartitions && int(req.Partitions) > len(t.States) {
			if err := s.Topics.AdmitPartitions(req.Partitions-int32(len(t.States)), req.ValidateOnly); err != nil {
				return nil, err
			}
		}
		return topicCommand(image, req)
	})
}

// AlterCluster changes brokers, leaders or placement.
func (s *Service) AlterCluster(who *admission.Caller, req *wire.AlterClusterRequest, reply func(wire.Message, error)) {
	if req.Action == wire.ClusterUpgrade {
		s.upgrade(who, req, func(err error) { reply(&wire.AlterClusterResponse{}, err) })
		return
	}
	s.change(who, &wire.AlterClusterResponse{}, reply, func(image *coord.Image) (coord.Command, error) {
		return clusterCommand(image, req)
	})
}

// change submits the command that build derives from current metadata.
func (s *Service) change(who *admission.Caller, resp wire.Message, reply func(wire.Message, error), build func(*coord.Image) (coord.Command, error)) {
	s.Node.Barrier(func(stale error) {
		image := s.Node.Image()
		cmd, err := build(image)
		if err = cmp.Or(stale, err); err != nil {
			reply(nil, err)
			return
		}
		s.Topics.Submit(who, cmd, func(_ coord.Result, err error) { reply(resp, err) })
	})
}

func unknownAction(action uint8, validateOnly bool) error {
	return wire.Errorf(wire.CodeInvalidRequest, "action %d with validateOnly=%t is not supported", action, validateOnly)
}

func topicCommand(image *coord.Image, req *wire.AlterTopicRequest) (coord.Command, error) {
	switch t := image.AnyTopic(req.Name); {
	case req.Action == wire.TopicUndelete && !req.ValidateOnly:
		return coord.UndeleteTopic{Request: req.Request, Name: req.Name}, nil
	case req.Action == wire.TopicPurge && !req.ValidateOnly:
		return coord.PurgeTopic{Request: req.Request, Name: req.Name}, nil
	case req.Action == wire.TopicSetDefaults && req.Replication != 0:
		return nil, wire.Errorf(wire.CodeInvalidRequest, "the default replication factor cannot be changed")
	case req.Action == wire.TopicSetDefaults:
		return coord.AlterDefaults{Request: req.Request, Set: req.Set, Unset: req.Unset, ValidateOnly: req.ValidateOnly}, nil
	case req.Action > wire.TopicAddPartitions:
		return nil, unknownAction(uint8(req.Action), req.ValidateOnly)
	case t == nil || t.Trashed():
		return nil, unknownTopic(req.Name)
	case req.Action == wire.TopicAddPartitions:
		return coord.AddPartitions{Request: req.Request, ID: t.ID, Total: req.Partitions, ValidateOnly: req.ValidateOnly, Placement: placement(req.Placement)}, nil
	default:
		return coord.AlterTopic{Request: req.Request, ID: t.ID, Set: req.Set, Unset: req.Unset, Replication: req.Replication, ValidateOnly: req.ValidateOnly}, nil
	}
}

// Creation returns the command for a request.
func Creation(req *wire.CreateTopicRequest) coord.CreateTopic {
	return coord.CreateTopic{
		Request: req.Request, Name: req.Name, Partitions: req.Partitions, Replication: req.Replication,
		Settings: req.Settings, ValidateOnly: req.ValidateOnly, Placement: placement(req.Placement),
	}
}

// placement returns the placement of a request, or nil if it has none.
func placement(replicas [][]wire.NodeID) *coord.Placement {
	if len(replicas) == 0 {
		return nil
	}
	return &coord.Placement{Replicas: replicas}
}

func clusterCommand(image *coord.Image, req *wire.AlterClusterRequest) (coord.Command, error) {
	switch req.Action {
	case wire.ClusterSetVoters:
		return coord.SetVoters{Request: req.Request, Nodes: req.Nodes, ValidateOnly: req.ValidateOnly}, nil
	case wire.ClusterDecommission:
		return coord.DecommissionBroker{Request: req.Request, Node: req.Node, ValidateOnly: req.ValidateOnly}, nil
	case wire.ClusterElectUnclean:
		return coord.ElectUnclean{Request: req.Request, ID: req.Partition, ValidateOnly: req.ValidateOnly}, nil
	case wire.ClusterMove:
		cmd := coord.Reassign{Request: req.Request, ValidateOnly: req.ValidateOnly}
		for _, m := range req.Moves {
			cmd.Moves = append(cmd.Moves, coord.Move(m))
		}
		return cmd, nil
	}
	if !req.ValidateOnly {
		switch req.Action {
		case wire.ClusterSetThrottle:
			return setThrottle(req.Request, wire.NoNode, req.Value)
		case wire.ClusterThrottleNode:
			if image.Broker(req.Node) == nil {
				return nil, wire.Errorf(wire.CodeInvalidRequest, "node %d is not a member of the cluster", req.Node)
			}
			return setThrottle(req.Request, req.Node, req.Value)
		case wire.ClusterDrain, wire.ClusterUndrain:
			return coord.DrainBroker{Request: req.Request, Node: req.Node, Undo: req.Action == wire.ClusterUndrain}, nil
		case wire.ClusterTransferLeader:
			return coord.TransferLeader{Request: req.Request, ID: req.Partition, To: req.Node}, nil
		}
	}
	return nil, unknownAction(uint8(req.Action), req.ValidateOnly)
}

func (s *Service) upgrade(who *admission.Caller, req *wire.AlterClusterRequest, done func(error)) {
	wanted, current := cmp.Or(req.Value, int64(coord.MaxLevel)), int64(s.Node.Image().Level())
	switch {
	case wanted == current:
		done(nil)
	case wanted < current || wanted > int64(coord.MaxLevel):
		done(wire.Errorf(wire.CodeInvalidRequest, "feature level %d is not possible: the cluster is at %d and this build supports up to %d", wanted, current, coord.MaxLevel))
	default:
		s.checkUpgrade(coord.Level(wanted), func(err error) {
			if err != nil || req.ValidateOnly {
				done(err)
				return
			}
			s.Topics.Submit(who, coord.RaiseLevel{Level: coord.Level(wanted)}, func(_ coord.Result, err error) { done(err) })
		})
	}
}
