package node

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A reporter turns changes of the metadata and the replicas into an operator's events.
type reporter struct{ *events.Recorder }

func (r reporter) partitionChanged(c coord.PartitionChange) {
	topic, part := slog.String("topic", c.Topic.Name), slog.Int("part", int(c.ID.Partition))
	if c.Old == nil || c.New == nil {
		if c.ID.Partition != 0 {
			return
		}
		kind := events.TopicCreated
		if c.New == nil {
			kind = events.TopicDeleted
		}
		r.Record(kind, topic, slog.String("id", fmt.Sprint(c.ID.Topic)), slog.Int("partitions", len(c.Topic.States)))
		return
	}
	if c.Old.Leader != c.New.Leader {
		r.Record(events.LeaderChanged, topic, part, slog.Int("from", int(c.Old.Leader)), slog.Int("to", int(c.New.Leader)), slog.Int("epoch", int(c.New.LeaderEpoch)))
	}
	if !slices.Equal(c.Old.ISR, c.New.ISR) {
		r.Record(events.ISRChanged, topic, part, slog.String("from", fmt.Sprint(c.Old.ISR)), slog.String("to", fmt.Sprint(c.New.ISR)))
	}
	r.possibleLoss(c)
}

// possibleLoss reports an election that may have lost committed records.
func (r reporter) possibleLoss(c coord.PartitionChange) {
	if c.Old != nil && c.New != nil && c.Old.LossEpoch != c.New.LossEpoch {
		r.Record(events.PossibleLoss, slog.String("topic", c.Topic.Name), slog.Int("part", int(c.ID.Partition)),
			slog.Int("epoch", int(c.New.LossEpoch)), slog.Int64("offset", int64(c.New.LossOffset)))
	}
}

func (r reporter) replicaOpened(topic string, id wire.PartitionID, p *repl.Partition, err error) {
	if err != nil {
		r.Record(events.PartitionOffline, slog.String("topic", topic), slog.Int("part", int(id.Partition)), slog.Any("err", err))
		return
	}
	r.recovered(p.Recovery())
}

func (r reporter) replicaQuarantined(topic string, id wire.PartitionID, dir *storage.Dir) {
	part := slog.Int("part", int(id.Partition))
	r.Record(events.RecordsQuarantined, slog.String("topic", topic), part, slog.String("dir", dir.Path()))
}

// recovered reports what recovery truncated or found missing. The partition itself
// reports damage, however that was found.
func (r reporter) recovered(found storage.RecoveryReport) {
	topic, part := slog.String("topic", found.Topic), slog.Int("part", int(found.ID.Partition))
	if found.Cut > 0 {
		r.Record(events.LogTruncated, topic, part, slog.Int64("offset", int64(found.CutAt)), slog.Int64("bytes", found.Cut), slog.String("err", found.Reason))
	}
	if found.Lost > 0 && len(found.Damaged) == 0 {
		r.Record(events.DamageFound, topic, part, slog.Int64("from", int64(found.End)), slog.Int64("to", int64(found.Lost)), slog.String("err", "these offsets were durable but are missing"))
	}
}

func (r reporter) replicaEvent(image *coord.Image, e repl.Event) {
	record := func(kind events.Kind, fields ...slog.Attr) {
		name := fmt.Sprint(e.ID.Topic)
		if t := image.TopicByID(e.ID.Topic); t != nil {
			name = t.Name
		}
		r.Record(kind, append([]slog.Attr{slog.String("topic", name), slog.Int("part", int(e.ID.Partition))}, fields...)...)
	}
	epoch, cause := slog.Int("epoch", int(e.Epoch)), slog.Any("err", e.Err)
	from, to := slog.Int64("from", int64(e.From)), slog.Int64("to", int64(e.To))
	switch e.Kind {
	case repl.LogTruncated:
		record(events.ReplicaTruncated, epoch, from, to)
	case repl.LogQuarantined:
		record(events.RecordsQuarantined, slog.String("dir", e.Dir.Path()), from, to)
	case repl.LogRepaired:
		record(events.ReplicaRepaired, epoch, from, to)
	case repl.ReplicaFailed, repl.LeaderUnfit, repl.LeaderStale:
		record(events.ReplicationFailed, epoch, cause)
	case repl.PartitionOffline:
		if e.Dir.Failed() == nil { // or thousands would repeat the directory's event
			record(events.PartitionOffline, cause)
		}
	case repl.DamageFound:
		record(events.DamageFound, from, to)
	case repl.RetentionHeld:
		record(events.RetentionHeld, slog.Int64("bytes", e.Bytes))
	case repl.SegmentRolled:
		record(events.SegmentRolled, slog.Int64("offset", int64(e.From)))
	case repl.LogTrimmed:
		record(events.LogTrimmed, from, to)
	case repl.DirectorySlow:
		r.Record(events.FlushLate, slog.String("dir", e.Dir.Path()), slog.Duration("took", e.Took))
	case repl.DirectoryFailed:
		r.Record(events.DirectoryOffline, slog.String("dir", e.Dir.Path()), cause)
	}
}
