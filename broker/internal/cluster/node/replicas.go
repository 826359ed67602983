package node

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// openAtOnce is how many logs each directory opens or closes at a time.
const openAtOnce = 16

func (n *Node) newReplicaSet() *repl.Set {
	c := n.config.Replicas
	c.Self, c.Dirs, c.MaxHosted = n.config.ID, n.dirs.Open(), n.config.MaxFiles.maxReplicas()
	if n.config.MetadataOnly {
		c.MetadataDir = c.Dirs[0]
	}
	c.Clock, c.Manual, c.Log = n.env.Clock, n.env.Manual, n.env.Log
	c.OnEvent, c.Call = n.onReplicaEvent, transport{n.net}.callReplica
	c.ProposeISR = func(change repl.ISRChange, done func(error)) { n.reconciler.ProposeISR(change, done) }
	c.Eligible = func(id wire.PartitionID, node wire.NodeID, epoch int64) bool {
		return n.Image().MayJoinISR(id, coord.Member{Node: node, Epoch: epoch})
	}
	c.Archived = func(id wire.PartitionID) (wire.Offset, wire.Epoch) { return n.config.Archive.End(n.Image(), id) }
	c.AwaitArchive = true
	return repl.NewSet(c)
}

// countPeers tells the replicas how many brokers they may fetch from. Failed brokers count
// too, so that a failover moves no other partition to a new session.
func (n *Node) countPeers(image *coord.Image) {
	var inPool, others int // the others can lead only internal topics
	for _, b := range image.Brokers() {
		switch {
		case b.Node == n.config.ID || b.Witness():
		case b.Pool == n.config.Pool:
			inPool++
		default:
			others++
		}
	}
	n.set.SetPeers(inPool, others)
}

// newReconciler connects the replicas to the metadata.
func (n *Node) newReconciler() *reconcile.Reconciler {
	c := reconcile.Config{
		Coord: n.coord, Set: n.set, Dirs: n.dirs.Open(), Work: n.control.work, Parallel: openAtOnce, Now: n.env.Now, Log: n.env.Log,
		Settings: replicaSettings, MayOpen: n.config.MaxFiles.checkOpen, BackfillRate: n.config.BackfillRate,
		Opened: reporter{n.env.Events}.replicaOpened, DirError: n.dirs.takeOffline, Fatal: n.control.fail,
		DetectionTime: liveness.DetectionTime(n.config.FailureTimeout),
		Quarantined:   reporter{n.env.Events}.replicaQuarantined,
		Registration: coord.Registration{
			Node: n.config.ID, Incarnation: n.incarnation, Rack: n.config.Rack, Pool: n.config.Pool,
			MinLevel: feature.MinLevel, MaxLevel: coord.MaxLevel, MaxHosted: n.config.MaxFiles.maxReplicas(),
			Listeners: n.addrs.registration(), Dirs: n.dirs.registration(),
		},
	}
	if n.env.Manual {
		c.Parallel = 1
	}
	return reconcile.New(c)
}

// warmTail is how many durable bytes of a partition a follower keeps in the page cache.
const warmTail = 16 << 20

func replicaSettings(t *coord.Topic) repl.Settings {
	c := t.Config
	s := repl.Settings{FlushBytes: c.FlushBytes, FlushEvery: c.FlushInterval, Log: c.Storage(), LagTime: c.ReplicaLagTime, LagRecords: c.ReplicaLagRecords}
	s.Sealed, s.Mirrored = c.Mirror == coord.MirrorSealed, c.Mirror == coord.MirrorTarget
	s.ManualRetention = len(t.AwaitedGroups()) > 0
	if grace := c.RetentionGrace(); grace > 0 && !t.Internal() {
		s.ReadersFrom, s.ReadersUntil = c.RetentionAge, c.RetentionAge+grace
	}
	if c.Mirror != coord.MirrorRestoring && !mem.Mutant("a trim ignores a hold") { // a restore trims up to the backup's first record
		s.Held = t.CheckRemoval()
	}
	if !t.Internal() && !c.Cleanup.Compacts() { // a new coordinator and the compactor read whole logs
		s.WarmTail = warmTail
	}
	switch c.Flush {
	case coord.FlushAsync:
		s.Flush = repl.Async
	case coord.FlushInterval:
		s.Flush = repl.Interval
	case coord.FlushSync:
		s.Flush = repl.Sync
	}
	if c.Mirror == coord.MirrorRestoring { // a power cut must not shorten a log that was found whole
		s.Mirrored, s.Flush = true, repl.Sync
	}
	return s
}

// Leader returns a partition that this broker leads, or why it does not.
func (n *Node) Leader(id wire.PartitionID) (*repl.Partition, error) {
	p, err := n.set.Leader(id)
	if err == nil && p.View().Err == nil {
		return p, nil
	}
	if state := n.Image().Partition(id); state != nil && state.Leader != n.config.ID && state.Leader != wire.NoNode {
		return nil, wire.CodeNotLeader // whatever has become of the local replica
	}
	if err != nil {
		return nil, cmp.Or(n.reconciler.Failure(id), err)
	}
	return p, nil
}

// Assigned returns how many replicas the metadata places in the open directories.
func (n *Node) Assigned() (count int) {
	for _, d := range n.dirs.Open() {
		count += n.Image().Hosted(d.ID())
	}
	return count
}

// An OfflineReplica belongs on this node but is out of service.
type OfflineReplica struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Why       string `json:"why"`
}

// Offline lists the offline replicas of users' topics.
func (n *Node) Offline() []OfflineReplica { return n.offline(n.Image().Topics()) }

// OfflineInternal lists the offline replicas of internal topics.
func (n *Node) OfflineInternal() []OfflineReplica {
	return n.offline(slices.DeleteFunc(slices.Collect(n.Image().AllTopics()), func(t *coord.Topic) bool { return !t.Internal() }))
}

func (n *Node) offline(topics []*coord.Topic) (all []OfflineReplica) {
	for _, t := range topics {
		for i, state := range t.States {
			if !state.HasReplica(n.config.ID) {
				continue
			}
			if err := n.replicaFailure(wire.PartitionID{Topic: t.ID, Partition: int32(i)}); err != nil {
				all = append(all, OfflineReplica{t.Name, int32(i), err.Error()})
			}
		}
	}
	return all
}

// replicaFailure returns why a replica of this broker is out of service, or nil.
func (n *Node) replicaFailure(id wire.PartitionID) error {
	if p := n.set.Replica(id); p != nil {
		return p.View().Err
	}
	return n.reconciler.Failure(id)
}

// DescribeReplica describes this broker's copy of a partition. beforeGrowth is as in peer.DescribeReplicasRequest.
func (n *Node) DescribeReplica(image *coord.Image, id wire.PartitionID, beforeGrowth bool) wire.PartitionDescription {
	_, err := n.Leader(id)
	d := DescribeFromMetadata(image, id, wire.CodeOf(err))
	if p := n.set.Replica(id); p != nil {
		v := p.View()
		d.Code, d.Directory = wire.CodeOf(cmp.Or(v.Err, err, v.Log.Unreadable())), p.Dir().ID()
		d.Start, d.Committed, d.End = n.config.Archive.Start(n.Image(), id, v.Start), v.Committed, v.End
		d.Bytes, d.GreatestTime, d.LastAppendTime = v.Log.Bytes(), v.Log.GreatestTime(), v.Log.LastAppendTime()
		if beforeGrowth {
			d.End = min(d.End, growthFence(image.TopicByID(id.Topic), id.Partition, v))
		}
	}
	return d
}

// growthFence returns the offset at which a partition's log was when t last gained partitions, or 0.
func growthFence(t *coord.Topic, partition int32, v *repl.View) (fence wire.Offset) {
	if t == nil || len(t.Growths) == 0 {
		return 0
	}
	if epochs := t.Growths[len(t.Growths)-1].Epochs; int(partition) < len(epochs) {
		_, fence = v.Log.EpochEnd(epochs[partition] - 1)
	}
	return fence
}

// DescribeFromMetadata describes a partition from the metadata alone.
func DescribeFromMetadata(image *coord.Image, id wire.PartitionID, why wire.Code) wire.PartitionDescription {
	d := wire.PartitionDescription{Partition: id.Partition, Leader: wire.NoNode, Epoch: wire.NoEpoch, Code: why, Start: -1, Committed: -1, End: -1, Bytes: -1}
	if p := image.Partition(id); p != nil {
		d.Leader, d.Epoch, d.Directory = p.Leader, p.LeaderEpoch, p.Dirs[max(slices.Index(p.Replicas, p.Leader), 0)]
	}
	return d
}
