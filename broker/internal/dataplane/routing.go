package dataplane

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A routingFence keeps keys that were hashed over an old number of partitions
// out of the log once a topic has grown; see wire.Growth.
type routingFence struct {
	applies bool
	epoch   wire.Epoch // in which the number of partitions was checked
	stale   bool       // the batch may only be a retry of one that is in the log
}

var (
	errRoutingAhead = wire.Errorf(wire.CodeUnknownEpoch, "this broker has not yet learned of the topic's new partitions")
	errFenceOpen    = wire.Errorf(wire.CodeNotEnoughReplicas, "the in-sync replicas have not yet confirmed the topic's new partitions")
)

// checkRouting returns the fence for batch i.
func (p *Produce) checkRouting(image *coord.Image, i int, topic *coord.Topic, leader *repl.Partition) (routingFence, error) {
	if len(p.Routing) == 0 || p.Routing[i] == 0 {
		return routingFence{}, nil
	}
	routing := int(p.Routing[i])
	f := routingFence{true, topic.Partitions[leader.ID().Partition].Epoch, routing < len(topic.Partitions)}
	switch {
	case routing > len(topic.Partitions):
		return f, errRoutingAhead
	case f.stale && !followersAgree(image, topic, leader, f.epoch):
		return f, errFenceOpen
	}
	return f, nil
}

// followersAgree reports whether every replica that could lead next has matched
// its log to this leader's. Until then one of them may hold an earlier attempt
// at a batch, which a producer that is refused here would also send elsewhere.
func followersAgree(image *coord.Image, topic *coord.Topic, leader *repl.Partition, epoch wire.Epoch) bool {
	if leader.View().Epoch != epoch {
		return false
	}
	var isr []wire.NodeID
	for _, r := range leader.Progress() {
		if r.InSync && r.End < 0 {
			return false
		} else if r.InSync {
			isr = append(isr, r.Node)
		}
	}
	return image.CanCommit(topic, topic.States[leader.ID().Partition], isr)
}

func (f routingFence) applyTo(w *repl.Write) {
	if f.applies {
		w.Fenced, w.Epoch, w.Rules.StaleRouting = true, f.epoch, f.stale
	}
}
