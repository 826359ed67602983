package broker

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/admin"
	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// adminService serves the administration of the cluster.
func (b *Broker) adminService() (service, error) {
	s := &admin.Service{
		Cluster: b.Cluster(), Coord: b.coord, Peers: b.net,
		Barrier: b.barrier, Submit: b.submitAdmin, AdmitPartitions: b.admitCreate, CheckUpgrade: b.checkUpgrade, After: b.after,
	}
	b.admin = s
	// A standalone broker measures free space on demand, which may block.
	queue := b.work.NewDetachedQueue("the broker's status", 1, 256)
	status := func(c *wire.Call) {
		if !queue.Submit(func() { b.serveNodeStatus(c) }, func() { c.ReplyError(wire.CodeInternal) }) {
			c.ReplyError(wire.CodeBusy)
		}
	}
	arrivals := &admin.Arrivals{Node: b.config.Node}
	return service{
		calls: map[wire.API]func(*wire.Call){
			wire.APIDescribeCluster: handle(b, s.DescribeCluster),
			wire.APIListPartitions:  handle(b, s.ListPartitions),
			wire.APIAlterTopic:      handle(b, s.AlterTopic),
			wire.APIAlterCluster:    handle(b, s.AlterCluster),
		},
		peer: map[wire.API]func(*wire.Call){wire.APINodeStatus: status},
		changed: func(image *coord.Image) {
			b.set.SetCatchUpRate(arrivals.Update(image))
			b.replicas.SetMoveRate(admin.Throttle(image))
		},
		metrics: func(w *metrics.Writer) {
			w.Gauge("teralog_move_replicas_incoming", "Replicas that moves are adding to this broker.", float64(arrivals.Count()))
			w.Gauge("teralog_move_throttle_bytes_per_second", "Rate at which a broker may copy for moves; 0 means no limit.", float64(admin.Throttle(b.Image())))
		},
	}, nil
}

// submitAdmin submits an operator's command. Once that is committed it has
// succeeded, even if a replica of the topic is offline.
func (b *Broker) submitAdmin(who *admission.Caller, cmd coord.Command, done func(coord.Result, error)) {
	b.changeAs(who, cmd, func(r coord.Result, err error) {
		if r.Topic != 0 {
			err = nil
		}
		done(r, err)
	})
}

func (b *Broker) serveNodeStatus(c *wire.Call) {
	var req wire.NodeStatusRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	var resp wire.NodeStatusResponse
	for _, id := range req.Partitions {
		r := wire.ReplicaStatus{Node: b.config.Node, End: -1, HighWatermark: -1, Bytes: -1, Copied: b.replicas.Copied(id)}
		if p := b.set.Replica(id); p != nil {
			v := p.View()
			r.End, r.HighWatermark, r.Bytes = v.End, v.Committed, v.Log.Bytes()
		}
		resp.Replicas = append(resp.Replicas, r)
	}
	if len(req.Partitions) == 0 {
		resp.Dirs, resp.Offline, resp.Warnings = b.describeDirs(), b.brokenLeaders(), b.config.warnings()
	}
	c.Reply(&resp)
}

func (b *Broker) describeDirs() []wire.DirDescription {
	dirs, spaces := make([]wire.DirDescription, len(b.dirs)), b.spaces()
	for n, d := range b.dirs {
		dirs[n] = wire.DirDescription{ID: d.ID(), Path: d.Path(), Failed: d.Failed() != nil, Replicas: int32(b.Image().Hosted(d.ID()))}
		for _, space := range spaces {
			if space.ID == d.ID() {
				dirs[n].Free = space.Free
			}
		}
	}
	for _, p := range b.set.Partitions() {
		dirs[slices.Index(b.dirs, p.Dir())].Bytes += p.View().Log.Bytes()
	}
	return dirs
}

// brokenLeaders counts the partitions that this broker leads but cannot serve.
func (b *Broker) brokenLeaders() (count int32) {
	for t := range b.Image().AllTopics() {
		for n, state := range t.States {
			if state.Leader != b.config.Node {
				continue
			}
			id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
			if p := b.set.Replica(id); b.replicas.Failure(id) != nil || p != nil && p.View().Err != nil {
				count++
			}
		}
	}
	return count
}
