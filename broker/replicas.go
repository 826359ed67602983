package broker

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/broker/internal/reconcile"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// openAtOnce is how many logs each directory opens or closes at a time.
const openAtOnce = 16

// newReconciler connects the replicas to the metadata.
func (b *Broker) newReconciler() *reconcile.Reconciler {
	c := reconcile.Config{
		Coord: b.coord, Set: b.set, Dirs: b.dirs, Work: b.control, Parallel: openAtOnce, Now: b.env.Now, Log: b.log,
		Registration: b.registration(), Settings: b.partitionSettings, MayOpen: b.roomForLog,
		Opened: b.replicaOpened, DirError: b.endDir, Fatal: b.report,
	}
	if b.env.Manual {
		c.Parallel = 1
	}
	return reconcile.New(c)
}

func (b *Broker) registration() coord.Registration {
	r := coord.Registration{
		Node: b.config.Node, Incarnation: b.incarnation, Rack: b.config.Rack, Pool: b.config.Pool,
		MinLevel: coord.Level1, MaxLevel: coord.MaxLevel, MaxHosted: b.maxHosted(),
	}
	for name, addr := range b.advertised.Range {
		r.Listeners = append(r.Listeners, coord.Listener{Name: name.(string), Addr: addr.(string)})
	}
	slices.SortFunc(r.Listeners, func(x, y coord.Listener) int { return cmp.Compare(x.Name, y.Name) })
	for _, d := range b.dirs {
		r.Dirs = append(r.Dirs, coord.BrokerDir{ID: d.ID(), Path: d.Path(), Start: d.Start().Number, MetadataOnly: !slices.Contains(b.records(), d)})
	}
	for _, id := range b.absentDirs {
		r.Dirs = append(r.Dirs, coord.BrokerDir{ID: id, Failed: true})
	}
	return r
}

// callReplica carries replica fetches.
func (b *Broker) callReplica(to wire.NodeID, lane repl.Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
	ch := peer.Replication
	if lane == repl.LaneCatchUp {
		ch = peer.CatchUp
	}
	b.net.CallBuf(to, ch, req, resp, done)
}

func (b *Broker) proposeISR(c repl.ISRChange, done func(error)) { b.replicas.ProposeISR(c, done) }

// mayJoinISR reports whether the controller would accept a broker into an ISR.
func (b *Broker) mayJoinISR(id wire.PartitionID, node wire.NodeID, epoch int64) bool {
	return b.Image().MayJoinISR(id, coord.Member{Node: node, Epoch: epoch})
}

// ledPartition returns a partition that this broker leads, or why it does not.
func (b *Broker) ledPartition(id wire.PartitionID) (*repl.Partition, error) {
	p, err := b.set.Leader(id)
	if err == nil && p.View().Err == nil {
		return p, nil
	}
	if state := b.Image().Partition(id); state != nil && state.Leader != b.config.Node && state.Leader != wire.NoNode {
		return nil, wire.CodeNotLeader // whatever has become of the local replica
	}
	if err != nil {
		return nil, cmp.Or(b.replicas.Failure(id), err)
	}
	return p, nil
}

// replicaFailure returns why a replica of this broker is out of service, or nil.
func (b *Broker) replicaFailure(id wire.PartitionID) error {
	if p := b.set.Replica(id); p != nil {
		return p.View().Err
	}
	return b.replicas.Failure(id)
}

func (b *Broker) replicaOpened(topic string, id wire.PartitionID, p *repl.Partition, err error) {
	if err != nil {
		b.event(EventPartitionOffline, slog.String("topic", topic), slog.Int("part", int(id.Partition)), slog.Any("err", err))
		return
	}
	b.tellRecovery(p.Recovery())
}

// tellRecovery notes what a start cut off a log, and what was missing. Damage is
// told of by the partition, whoever found it.
func (b *Broker) tellRecovery(r storage.RecoveryReport) {
	topic, part := slog.String("topic", r.Topic), slog.Int("part", int(r.ID.Partition))
	if r.Cut > 0 {
		b.event(EventLogTruncated, topic, part, slog.Int64("offset", int64(r.CutAt)), slog.Int64("bytes", r.Cut), slog.String("err", r.Reason))
	}
	if r.Lost > 0 && len(r.Damaged) == 0 {
		b.event(EventDamageFound, topic, part, slog.Int64("from", int64(r.End)), slog.Int64("to", int64(r.Lost)), slog.String("err", "these offsets were durable but are missing"))
	}
}

func (b *Broker) partitionSettings(t *coord.Topic) repl.Settings {
	c := t.Config
	s := repl.Settings{FlushBytes: c.FlushBytes, FlushEvery: c.FlushInterval, Log: c.Storage(), LagTime: c.ReplicaLagTime, LagRecords: c.ReplicaLagRecords}
	s.Sealed, s.Mirrored = c.Mirror == coord.MirrorSealed, c.Mirror == coord.MirrorTarget
	switch c.Flush {
	case coord.FlushAsync:
		s.Flush = repl.Async
	case coord.FlushInterval:
		s.Flush = repl.Interval
	case coord.FlushSync:
		s.Flush = repl.Sync
	}
	return s
}

// hear takes note of what happens in a data directory. Each fails once.
func (b *Broker) hear(e repl.Event) {
	b.replicas.Observe(e)
	switch e.Kind {
	case repl.LogTruncated:
		b.replicaEvent(EventReplicaTruncated, e, slog.Int64("from", int64(e.From)), slog.Int64("to", int64(e.To)))
	case repl.LogRepaired:
		b.replicaEvent(EventReplicaRepaired, e, slog.Int64("from", int64(e.From)), slog.Int64("to", int64(e.To)))
	case repl.ReplicaFailed, repl.LeaderUnfit:
		b.replicaEvent(EventReplicationFailed, e, slog.Any("err", e.Err))
	case repl.DirectorySlow:
		b.event(EventFlushLate, slog.String("dir", e.Dir.Path()), slog.Duration("took", e.Took))
	case repl.PartitionOffline:
		if e.Dir.Failed() == nil { // else thousands share the reason, which is told once
			b.event(EventPartitionOffline, slog.String("topic", b.topicName(e.ID.Topic)), slog.Int("part", int(e.ID.Partition)), slog.Any("err", e.Err))
		}
	case repl.DamageFound:
		b.event(EventDamageFound, slog.String("topic", b.topicName(e.ID.Topic)), slog.Int("part", int(e.ID.Partition)),
			slog.Int64("from", int64(e.From)), slog.Int64("to", int64(e.To)))
	case repl.RetentionHeld:
		b.event(EventRetentionHeld, slog.String("topic", b.topicName(e.ID.Topic)), slog.Int("part", int(e.ID.Partition)), slog.Int64("bytes", e.Bytes))
	case repl.SegmentRolled:
		b.event(EventSegmentRolled, slog.String("topic", b.topicName(e.ID.Topic)), slog.Int("part", int(e.ID.Partition)), slog.Int64("offset", int64(e.From)))
	case repl.LogTrimmed:
		b.event(EventLogTrimmed, slog.String("topic", b.topicName(e.ID.Topic)), slog.Int("part", int(e.ID.Partition)), slog.Int64("from", int64(e.From)), slog.Int64("to", int64(e.To)))
	case repl.DirectoryFailed:
		b.event(EventDirectoryOffline, slog.String("dir", e.Dir.Path()), slog.Any("err", e.Err))
		b.lose(e)
	}
}

func (b *Broker) replicaEvent(kind EventKind, e repl.Event, fields ...slog.Attr) {
	b.event(kind, append([]slog.Attr{slog.String("topic", b.topicName(e.ID.Topic)), slog.Int("part", int(e.ID.Partition)), slog.Int("epoch", int(e.Epoch))}, fields...)...)
}

// topicName returns the name of a topic, its id if there is no such topic.
func (b *Broker) topicName(id wire.TopicID) string {
	if t := b.coord.Image().TopicByID(id); t != nil {
		return t.Name
	}
	return fmt.Sprint(id)
}

// lose ends what cannot go on without a data directory.
func (b *Broker) lose(e repl.Event) {
	if errors.Is(e.Err, repl.ErrHangs) {
		b.hung.Do(func() { close(b.hangs) })
	}
	switch {
	case e.Dir == b.dirs[0]:
		b.report(lost(e.Err))
	case b.noneLeft():
		b.report(&exitError{exitIO, errNoneLeft})
	}
}
