package heal

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// Interval is how often Tick is to be called.
const Interval = time.Second

// A Healer heals while its broker is the controller. Set its exported fields before use.
type Healer struct {
	Node     *node.Node
	Events   *events.Recorder
	After    time.Duration
	DiskWarn int         // percent of a disk that healing may fill
	Queue    *work.Queue // has one worker, and runs Tick
	// Submit commits a command in the broker's name.
	Submit func(coord.Command, func(coord.Result, error))

	watch    watch
	term     raft.Term   // in which the watch began
	busy     atomic.Bool // a round is in progress
	findings atomic.Pointer[[]finding]
	started  atomic.Int64
}

// Tick starts a round of healing, if one is due.
func (h *Healer) Tick() {
	image, voters, status := h.Node.Image(), h.Node.Coord().Voters(), h.Node.Coord().Status()
	if !status.Leads || status.Term != h.term {
		h.watch, h.term = watch{}, status.Term
		h.findings.Store(nil)
		return
	}
	gone, why := h.watch.observe(missed(image, voters), h.After, h.Node.Now().Mono)
	if gone == nil {
		h.findings.Store(&why)
		return
	}
	if len(status.Members.Outgoing) > 0 || h.busy.Swap(true) {
		return
	}
	p := newPlan(image, gone.Node)
	if next := p.voters(voters); next != nil {
		h.submit(p, coord.SetVoters{Nodes: next}, func() {
			h.Events.Record(events.HealStarted, slog.Int("node", int(p.gone)), slog.String("voters", fmt.Sprint(next)))
		}, h.measure)
		return
	}
	h.measure(p)
}

// measure asks the brokers for their space and the sizes of their partitions.
func (h *Healer) measure(p *plan) {
	if len(p.wanted) == 0 || p.moving >= maxMoving {
		h.finish(p)
		return
	}
	var mu sync.Mutex
	nodes, ids := h.Node.LiveNodes(p.image), slices.Concat(p.wanted, p.arriving)
	done := work.Countdown(2, func() {
		if abort := func() { h.finish(p) }; !h.Queue.Submit(func() { h.move(p) }, abort) {
			abort()
		}
	})
	collect := func(i int, resp wire.Message, err error) {
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		switch r := resp.(type) {
		case *wire.BrokerHeartbeatResponse:
			p.space[nodes[i]] = headroom(r.Dirs, h.DiskWarn)
		case *wire.NodeStatusResponse:
			for n, replica := range r.Replicas[:min(len(r.Replicas), len(ids))] {
				if replica.Bytes >= 0 && p.image.Partition(ids[n]).InSync(nodes[i]) {
					p.bytes[ids[n]] = max(p.bytes[ids[n]], replica.Bytes)
				}
			}
		}
	}
	h.Node.Broadcast(nodes, &wire.BrokerHeartbeatRequest{}, collect, done)
	h.Node.Broadcast(nodes, &wire.NodeStatusRequest{Partitions: ids}, collect, done)
}

func (h *Healer) move(p *plan) {
	moves := p.moves()
	if len(moves) == 0 || !h.Node.Coord().Status().Leads || p.outdated(h.Node.Image(), moves) {
		h.finish(p)
		return
	}
	h.submit(p, coord.Reassign{Moves: moves}, func() {
		h.started.Add(int64(len(moves)))
		h.Events.Record(events.HealStarted, slog.Int("node", int(p.gone)), slog.Int("replicas", len(moves)))
	}, h.finish)
}

// submit reports the outcome of cmd, and continues the round with next.
func (h *Healer) submit(p *plan, cmd coord.Command, committed func(), next func(*plan)) {
	h.Submit(cmd, func(_ coord.Result, err error) {
		if err != nil {
			p.findings = append(p.findings, blocked("node %d cannot be replaced: %v", p.gone, err))
		} else {
			committed()
		}
		next(p)
	})
}

func (h *Healer) finish(p *plan) {
	h.findings.Store(&p.findings)
	h.busy.Store(false)
}

// Health says what healing does or waits for. It may be called from anywhere.
func (h *Healer) Health(r *health.Report) {
	if all := h.findings.Load(); all != nil {
		for _, f := range *all {
			r.Warning(f.kind, f.cause, f.command)
		}
	}
}

// Metrics writes the healer's metrics. It may be called from anywhere.
func (h *Healer) Metrics(w *metrics.Writer) {
	w.Counter("teralog_heal_moves_total", "Moves that this broker started to replace the replicas of a broker that is gone.", float64(h.started.Load()))
}
