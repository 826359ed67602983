package kafka

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A refusal names the current leader (KIP-951), and clients skip their back-off if its epoch is new to
// them. A planned transfer has two moments without such a leader, which requests wait out: the old leader
// refuses writes before the election, and the client may reach the new one before the metadata does.
const (
	firstHintedProduce = 10
	firstHintedFetch   = 12

	// maxTransferWait bounds the wait for a transfer that is known to be under way.
	maxTransferWait = 250 * time.Millisecond
	// maxMetadataWait bounds the wait of a follower that knows of none, as when its leader shuts down.
	maxMetadataWait = 15 * time.Millisecond
	// waitCooldown follows a wait in vain, since waits hold up the connection's other partitions.
	waitCooldown = 5 * time.Second
)

// leaderHints are one connection's. They are safe for concurrent use.
type leaderHints struct {
	server   *Server
	listener *Listener
	// Until these monotonic times there is no wait of that kind.
	transferCooldown, metadataCooldown atomic.Int64
}

// hint returns the leader to name with a code, or zero, and adds its address to endpoints.
// The request must be authorized for the partition.
func (l *leaderHints) hint(id wire.PartitionID, code protocol.Code, endpoints *[]protocol.Broker) (leader protocol.Leader) {
	if code != protocol.NotLeaderOrFollower && code != protocol.FencedLeaderEpoch {
		return leader
	}
	image := l.server.Image()
	state := image.Partition(id)
	if state == nil || l.server.Replicas.Isolated() || state.Leader == l.server.Node && code != protocol.FencedLeaderEpoch {
		return leader
	}
	e, live := l.listener.endpoint(image.Broker(state.Leader))
	if !live {
		return leader
	}
	if !slices.Contains(*endpoints, e) {
		*endpoints = append(*endpoints, e)
	}
	return protocol.Leader{Node: e.Node, Epoch: int32(state.LeaderEpoch)}
}

// handingOver reports whether this broker leads a partition, and another is about to.
func (l *leaderHints) handingOver(id wire.PartitionID) bool {
	state := l.server.Image().Partition(id)
	return state != nil && state.Leader == l.server.Node && (state.HandingOver() || l.server.Leaving() && len(state.ISR) > 1)
}

// takingOver reports whether this broker cannot serve a partition yet, but may be about to.
// epoch is the client's leader epoch, or wire.NoEpoch.
func (l *leaderHints) takingOver(id wire.PartitionID, state *coord.Partition, epoch wire.Epoch, serves func(*repl.View) bool) bool {
	switch {
	case state == nil:
		return false
	case state.Leader != l.server.Node:
		return state.InSync(l.server.Node) && (epoch > state.LeaderEpoch || epoch == wire.NoEpoch && state.HandingOver())
	}
	p := l.server.Replicas.Replica(id)
	return p != nil && p.View().Err == nil && !serves(p.View())
}

// await waits while pending holds, unless an earlier wait has lately reached its limit.
func (l *leaderHints) await(cooldown *atomic.Int64, limit time.Duration, pending func() bool) {
	s := l.server
	deadline := s.Now().Mono + limit
	for step := time.Duration(0); pending() && int64(s.Now().Mono) >= cooldown.Load(); {
		step = task.Backoff(step, time.Millisecond, 4*time.Millisecond)
		if s.Now().Mono >= deadline || !s.pause(step) {
			cooldown.Store(int64(s.Now().Mono + waitCooldown))
		}
	}
}

func (l *leaderHints) awaitTakeover(id wire.PartitionID, epoch wire.Epoch, serves func(*repl.View) bool) {
	l.await(&l.transferCooldown, maxTransferWait, func() bool {
		return l.takingOver(id, l.server.Image().Partition(id), epoch, serves)
	})
}

// follows reports whether this broker is an in-sync follower.
func (l *leaderHints) follows(state *coord.Partition) bool {
	return state != nil && state.Leader != l.server.Node && state.InSync(l.server.Node)
}

func leading(v *repl.View) bool { return v.Leading }

func (p *produce) takesHints() bool { return p.header.Version >= firstHintedProduce && !p.silent }

// awaitLeadership holds p back while this broker may be taking over one of its partitions,
// and reports whether it may have waited.
func (h *produceHandler) awaitLeadership(p *produce) (waited bool) {
	if !p.takesHints() {
		return false
	}
	l := h.hints
	for _, b := range p.accepted {
		if replica := l.server.Replicas.Replica(b.id); replica == nil || replica.View().Leading {
			continue
		}
		h.endRound()
		l.await(&l.metadataCooldown, maxMetadataWait, func() bool { return l.follows(h.image().Partition(b.id)) })
		l.awaitTakeover(b.id, wire.NoEpoch, leading)
		waited = true
	}
	return waited
}

// complete adds the hints to the response of p, and passes it to the pipeline. It does not block.
func (h *produceHandler) complete(p *produce, within *repl.Partition) {
	switch {
	case !p.failed || !p.takesHints():
	case p.awaitsSuccessor():
		task.Go(h.simulator, func() {
			h.hints.await(&h.hints.transferCooldown, maxTransferWait, p.awaitsSuccessor)
			p.addHints()
			h.pipeline.complete(p, nil)
		})
		return
	default:
		p.addHints()
	}
	h.pipeline.complete(p, within)
}

func (p *produce) awaitsSuccessor() bool {
	return slices.ContainsFunc(p.accepted, func(b acceptedBatch) bool {
		return b.result.Code == protocol.NotLeaderOrFollower && p.handler.hints.handingOver(b.id)
	})
}

func (p *produce) addHints() {
	for _, b := range p.accepted {
		b.result.Leader = p.handler.hints.hint(b.id, b.result.Code, &p.resp.Endpoints)
	}
}

// awaitLeadership holds a fetch back while this broker may be taking over the partition of t.
func (h *fetchHandler) awaitLeadership(t *coord.Topic, id wire.PartitionID, epoch wire.Epoch) {
	known := int(id.Partition) < len(t.States) // t may predate a barrier
	if known && h.header.Version >= firstHintedFetch && h.hints.takingOver(id, t.States[id.Partition], epoch, (*repl.View).Ready) {
		h.hints.awaitTakeover(id, epoch, (*repl.View).Ready)
	}
}
