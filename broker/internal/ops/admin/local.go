package admin

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/internal/rules/clusterhealth"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Local serves other brokers' questions about this one. Set its fields before use. Its
// methods are safe for concurrent use and never block.
type Local struct {
	Node     *node.Node
	Recorder *events.Recorder
	// Warnings checks the configuration and its files, which can change while the broker runs.
	Warnings func() []string
	// Probe collects the findings of every service.
	Probe func() *health.Report

	StatusQueue *work.Queue // a standalone broker measures free space on demand, which may block
	HealthQueue *work.Queue // probes visit every partition
}

// Health responds with this broker's findings.
func (l *Local) Health(_ *wire.HealthRequest, reply func(wire.Message, error)) {
	respondFrom(l.HealthQueue, reply, func() wire.Message { return &wire.HealthResponse{Findings: l.Probe().Findings()} })
}

// Status describes the requested replicas, or the broker if the request names none.
func (l *Local) Status(req *peer.NodeStatusRequest, reply func(wire.Message, error)) {
	respondFrom(l.StatusQueue, reply, func() wire.Message {
		resp := new(peer.NodeStatusResponse)
		for _, id := range req.Partitions {
			resp.Replicas = append(resp.Replicas, l.Replica(id))
		}
		if len(req.Partitions) == 0 {
			resp.Dirs, resp.Offline, resp.Warnings = l.describeDirs(), l.brokenLeaders(), l.Warnings()
		}
		return resp
	})
}

func respondFrom(q *work.Queue, reply func(wire.Message, error), build func() wire.Message) {
	if !q.Submit(func() { reply(build(), nil) }, func() { reply(nil, wire.CodeInternal) }) {
		reply(nil, wire.CodeBusy)
	}
}

// Producers lists the producers that this broker's replica knows.
func (l *Local) Producers(id wire.PartitionID, done func([]storage.ProducerStatus, error)) {
	p := l.Node.Set().Replica(id)
	if p == nil {
		done(nil, wire.CodeNotLeader)
		return
	}
	var all []storage.ProducerStatus
	p.Maintain(func(log *storage.Log, now mem.Now) error {
		all = log.Producers().List(now)
		return nil
	}, func(err error) { done(all, err) })
}

// Replica returns the figures of this broker's replica.
func (l *Local) Replica(id wire.PartitionID) wire.ReplicaStatus {
	r := wire.ReplicaStatus{Node: l.Node.ID(), End: -1, HighWatermark: -1, Bytes: -1, Copied: l.Node.Reconciler().Copied(id)}
	if p := l.Node.Set().Replica(id); p != nil {
		v := p.View()
		r.End, r.HighWatermark, r.Bytes = v.End, v.Committed, v.Log.Bytes()
		if waiting, _ := l.Node.Set().Backfill(id); waiting {
			r.Copied = clusterhealth.CopyWaits
		}
	}
	return r
}

func (l *Local) describeDirs() []wire.DirDescription {
	replicas := l.Node.Set().Partitions() // first, since a directory may be added
	open := l.Node.Dirs().Open()
	dirs, spaces := make([]wire.DirDescription, len(open)), l.Node.Dirs().Spaces()
	for n, d := range open {
		dirs[n] = wire.DirDescription{ID: d.ID(), Path: d.Path(), Failed: d.Failed() != nil, Replicas: int32(l.Node.Image().Hosted(d.ID()))}
		for _, space := range spaces {
			if space.ID == d.ID() {
				dirs[n].Free = space.Free
			}
		}
	}
	for _, p := range replicas {
		dirs[slices.Index(open, p.Dir())].Bytes += p.View().Log.Bytes()
	}
	return dirs
}

// brokenLeaders counts the partitions that this broker leads but cannot serve.
func (l *Local) brokenLeaders() (count int32) {
	for t := range l.Node.Image().AllTopics() {
		for n, state := range t.States {
			if state.Leader != l.Node.ID() {
				continue
			}
			id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
			if p := l.Node.Set().Replica(id); l.Node.Reconciler().Failure(id) != nil || p != nil && p.View().Err != nil {
				count++
			}
		}
	}
	return count
}
