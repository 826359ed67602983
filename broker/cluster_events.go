package broker

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/broker/internal/liveness"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// imageApplied follows each metadata change, once the replicas reflect it. old
// is nil at the start.
func (b *Broker) imageApplied(old, image *coord.Image) {
	if old != nil {
		b.brokersChanged(old, image)
		for c := range image.Changes(old) {
			b.partitionChanged(c)
		}
		if image.Level() != old.Level() {
			b.event(EventLevelRaised, slog.Int("feature_level", int(image.Level())))
		}
	}
	b.metadataChanged(image)
}

func (b *Broker) leadershipChanged(id wire.PartitionID, epoch wire.Epoch, leads bool) {
	for _, s := range b.services {
		if s.leadership != nil {
			s.leadership(id, epoch, leads)
		}
	}
}

func (b *Broker) brokersChanged(old, image *coord.Image) {
	for _, now := range image.Brokers() {
		was, node := old.Broker(now.Node), slog.Int("node", int(now.Node))
		wasUp := was != nil && !was.Fenced
		if wasUp && (now.Fenced || now.Epoch != was.Epoch) {
			b.event(EventBrokerFenced, node, slog.Int64("epoch", was.Epoch))
			for _, ch := range []peer.Channel{peer.Replication, peer.CatchUp, peer.Service} {
				b.net.Reset(now.Node, ch) // or calls to a hung broker would wait out their timeouts
			}
		}
		switch m := image.Demotion(now.Node); {
		case m.Equal(old.Demotion(now.Node)):
		case m.IsZero():
			b.event(EventBrokerRestored, node)
		default:
			b.event(EventBrokerDemoted, node, slog.String("reason", liveness.Explain(now, m)))
			if slices.Contains(m.Peers, b.config.Node) {
				b.net.Reset(now.Node, peer.Service)
			}
		}
		if !now.Fenced && (!wasUp || now.Epoch != was.Epoch) {
			b.event(EventBrokerUnfenced, node, slog.Int64("epoch", now.Epoch))
		}
	}
}

func (b *Broker) partitionChanged(c coord.PartitionChange) {
	topic, part := slog.String("topic", c.Topic.Name), slog.Int("part", int(c.ID.Partition))
	if c.Old == nil || c.New == nil {
		if c.ID.Partition != 0 {
			return
		}
		kind := EventTopicCreated
		if c.New == nil {
			kind = EventTopicDeleted
			b.data.Forget(c.ID.Topic)
		}
		b.event(kind, topic, slog.String("id", fmt.Sprint(c.ID.Topic)), slog.Int("partitions", len(c.Topic.States)))
		return
	}
	if c.Old.Leader != c.New.Leader {
		b.event(EventLeaderChanged, topic, part, slog.Int("from", int(c.Old.Leader)), slog.Int("to", int(c.New.Leader)), slog.Int("epoch", int(c.New.LeaderEpoch)))
	}
	if !slices.Equal(c.Old.ISR, c.New.ISR) {
		b.event(EventISRChanged, topic, part, slog.String("from", fmt.Sprint(c.Old.ISR)), slog.String("to", fmt.Sprint(c.New.ISR)))
	}
	b.reportLoss(c)
}

// reportLoss tells of an election that may have lost committed records.
func (b *Broker) reportLoss(c coord.PartitionChange) {
	if c.Old != nil && c.New != nil && c.Old.LossEpoch != c.New.LossEpoch {
		b.event(EventPossibleLoss, slog.String("topic", c.Topic.Name), slog.Int("part", int(c.ID.Partition)),
			slog.Int("epoch", int(c.New.LossEpoch)), slog.Int64("offset", int64(c.New.LossOffset)))
	}
}
