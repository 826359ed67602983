package admin

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/compactor"
	"github.com/teralog/teralog/broker/internal/job/purge"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Logs serves the requests that examine, rewrite or restore logs. Set its fields before use. Its
// methods are safe for concurrent use and never block.
type Logs struct {
	Node      *node.Node
	Topics    *Topics
	Data      *dataplane.Plane
	Compactor *compactor.Compactor
	Purger    *purge.Service
	Tier      *tier.Tier
	Reads     *work.Queue // for jobs that may wait for a disk
}

// Compact starts or polls the compaction of a partition led here, and passes its target
// on to the followers.
func (l *Logs) Compact(_ *admission.Caller, req *wire.CompactRequest, reply func(wire.Message, error)) {
	p, err := l.Data.Leader(req.ID)
	if _, unknown := l.Data.Resolve(l.Node.Image(), req.ID); unknown != nil {
		err = unknown
	}
	if err != nil {
		reply(nil, err)
		return
	}
	l.Compactor.Request(p, req.Target, func(resp *wire.CompactResponse, err error) {
		for _, r := range p.Progress() {
			if err == nil && r.Node != l.Node.ID() && r.InSync && r.Cleaned < resp.Target {
				// The client's next poll repeats a call that fails.
				l.Node.Net().Call(r.Node, peernet.Service, &wire.CompactRequest{ID: req.ID, Target: resp.Target}, new(wire.CompactResponse), func(error) {})
			}
		}
		reply(resp, err)
	})
}

// CompactFollower serves a leader's call from Compact.
func (l *Logs) CompactFollower(req *wire.CompactRequest, reply func(wire.Message, error)) {
	if p := l.Node.Set().Replica(req.ID); p != nil {
		l.Compactor.Follow(p, req.Target)
	}
	reply(&wire.CompactResponse{Target: req.Target}, nil)
}

// Purge passes a request on to every replica, and reports one that is not done.
func (l *Logs) Purge(_ *admission.Caller, req *wire.PurgeRequest, reply func(wire.Message, error)) {
	image := l.Node.Image()
	t, unknown := l.Data.Resolve(image, req.ID)
	p, err := l.Data.Leader(req.ID)
	if err = cmp.Or(unknown, err); err != nil {
		reply(nil, err)
		return
	}
	if start := l.Tier.Start(req.ID, p.View().Start); req.Before < 0 {
		req.Before = start
	} else if req.Before > start {
		reply(nil, wire.Errorf(wire.CodeOutOfRange, "cannot purge before offset %d: the log starts at %d; trim it first", req.Before, start))
		return
	}
	nodes := image.Partition(req.ID).Replicas
	all := make([]wire.PurgeResponse, len(nodes)+1)
	if t.Config.Tiered {
		if done, err := l.Tier.Purged(req.ID, req.Before); err != nil {
			all[len(nodes)] = wire.PurgeResponse{Pending: "the object store: " + err.Error(), Failed: true}
		} else if !done {
			all[len(nodes)].Pending = "the object store is being updated"
		}
	}
	l.Purger.Mark(req.ID, req.Before, func() {
		l.Node.Broadcast(nodes, req, func(i int, resp wire.Message, err error) {
			if all[i].Pending = fmt.Sprintf("node %d does not respond", nodes[i]); err == nil {
				all[i] = *resp.(*wire.PurgeResponse)
			}
		}, func() {
			resp := all[max(slices.IndexFunc(all, func(r wire.PurgeResponse) bool { return r.Pending != "" }), slices.IndexFunc(all, func(r wire.PurgeResponse) bool { return r.Failed }), 0)]
			resp.Before = req.Before
			reply(&resp, nil)
		})
	})
}

// PurgeReplica serves a leader's call from Purge.
func (l *Logs) PurgeReplica(req *wire.PurgeRequest, reply func(wire.Message, error)) {
	reply(l.Purger.Local(req), nil)
}

// DescribeTier says what the object store holds of a topic.
func (l *Logs) DescribeTier(_ *admission.Caller, req *wire.DescribeTierRequest, reply func(wire.Message, error)) {
	l.Node.Barrier(func(err error) {
		image := l.Node.Image()
		if t := image.Topic(req.Topic); t != nil {
			reply(&wire.DescribeTierResponse{Partitions: tier.Describe(image, t)}, nil)
			return
		}
		reply(nil, cmp.Or(err, error(wire.CodeUnknownTopic)))
	})
}

// RestoreTopic creates a topic from its objects.
func (l *Logs) RestoreTopic(who *admission.Caller, req *wire.RestoreTopicRequest, reply func(wire.Message, error)) {
	l.Tier.PlanRestore(req, func(cmd coord.RestoreTopic, err error) {
		if err == nil {
			err = l.Topics.AdmitPartitions(cmd.Topic.Partitions, false)
		}
		if err != nil {
			reply(nil, err)
			return
		}
		l.Topics.Submit(who, cmd, func(r coord.Result, err error) {
			resp, image := &wire.RestoreTopicResponse{ID: r.Topic}, l.Node.Image()
			if t := image.TopicByID(r.Topic); t != nil {
				resp.Partitions = tier.Describe(image, t)
			}
			reply(resp, err)
		})
	})
}
