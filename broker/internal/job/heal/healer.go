package heal

import (
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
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
	After    time.Duration // 0: no broker is replaced
	DiskWarn int           // percent of a disk that healing may fill
	Queue    *work.Queue   // has one worker, and runs Tick
	// Submit commits a command in the broker's name.
	Submit func(coord.Command, func(coord.Result, error))

	watch    watch
	forecast forecast
	term     raft.Term   // in which the watch began
	busy     atomic.Bool // a round is in progress
	findings atomic.Pointer[[]finding]
	started  atomic.Int64

	leaving uptimes // of the brokers that are being decommissioned

	uptimes        uptimes
	displaced      changes.Selection
	nextSpread     time.Duration
	spreadFindings atomic.Pointer[[]finding]

	imbalance       imbalance
	disks           atomic.Pointer[disks] // a measurement for the next Tick
	balanceFindings atomic.Pointer[[]finding]
}

// Tick starts a round of decommissioning, healing or spreading, if one is due.
func (h *Healer) Tick() {
	image, voters, status := h.Node.Image(), h.Node.Coord().Voters(), h.Node.Coord().Status()
	if !status.Leads || status.Term != h.term {
		h.watch, h.term = watch{}, status.Term
		h.uptimes, h.leaving = uptimes{}, uptimes{}
		h.findings.Store(nil)
		h.spreadFindings.Store(nil)
		h.imbalance = imbalance{next: h.Node.Now().Mono + imbalanceInterval}
		h.balanceFindings.Store(nil)
		return
	}
	hosts, now := available(image), h.Node.Now().Mono
	h.uptimes.observe(hosts, now)
	h.leaving.observe(leaving(image), now)
	h.checkBalance(image, now)
	gone := h.due(image, voters, now)
	if len(status.Members.Outgoing) > 0 || h.busy.Swap(true) {
		return
	}
	if p := planDecommission(image, hosts, h.leaving, now); p != nil {
		h.measure(p)
		return
	}
	if gone == nil {
		h.spread(image, voters, now)
		return
	}
	p := newPlan(image, gone.Node, hosts)
	if next := p.voters(voters); next != nil {
		h.setVoters(p, next, h.measure)
		return
	}
	h.measure(p)
}

// due returns the broker to replace now, or nil.
func (h *Healer) due(image *coord.Image, voters []wire.NodeID, now time.Duration) *coord.Broker {
	if h.After <= 0 {
		return nil
	}
	gone, why := h.watch.observe(missed(image, voters), h.After, now)
	if gone != nil {
		return gone
	}
	if h.watch.timing {
		if stuck := h.forecast.lacksSpare(image, h.watch.node, voters); stuck != "" {
			why = []finding{blocked("node %d cannot be fully replaced: there is no spare broker for %s; start it, or add a broker", h.watch.node, stuck)}
		}
	}
	h.findings.Store(&why)
	return nil
}

// spread runs a round in which no broker is to be replaced.
func (h *Healer) spread(image *coord.Image, voters []wire.NodeID, now time.Duration) {
	p := &plan{image: image, gone: wire.NoNode, hosts: h.uptimes.since(now - voteDelay)}
	if len(p.hosts) == 0 {
		h.finish(p)
		return
	}
	switch next := p.spreadVoters(voters, h.Node.ID()); {
	case next != nil:
		h.setVoters(p, next, h.finish)
	case now >= h.nextSpread:
		h.nextSpread = now + spreadInterval
		topics := h.displaced.Update(image, mayNeedSpreading)
		h.measure(planTopics(image, slices.Values(topics), wire.NoNode, h.uptimes.since(now-replicaDelay)))
	default:
		h.busy.Store(false)
	}
}

func (h *Healer) setVoters(p *plan, voters []wire.NodeID, next func(*plan)) {
	h.submit(p, coord.SetVoters{Nodes: voters, Automatic: true}, func() {
		h.record(p, slog.String("voters", fmt.Sprint(voters)))
	}, next)
}

func (h *Healer) record(p *plan, what slog.Attr) {
	if p.spreading() {
		h.Events.Record(events.SpreadStarted, what)
	} else {
		h.Events.Record(events.HealStarted, slog.Int("node", int(p.gone)), what)
	}
}

func (h *Healer) move(p *plan) {
	moves := p.moves()
	if len(moves) == 0 || !h.Node.Coord().Status().Leads || p.outdated(h.Node.Image(), moves) {
		h.finish(p)
		return
	}
	h.submit(p, coord.Reassign{Moves: moves, Automatic: true}, func() {
		if !p.decommissioning() {
			h.started.Add(int64(len(moves)))
			h.record(p, slog.Int("replicas", len(moves)))
		}
	}, h.finish)
}

// submit reports the outcome of cmd, and continues the round with next.
func (h *Healer) submit(p *plan, cmd coord.Command, committed func(), next func(*plan)) {
	h.Submit(cmd, func(_ coord.Result, err error) {
		switch {
		case err == nil:
			committed()
		case p.spreading():
			p.blocked("votes or replicas cannot be spread over racks: %v", err)
		default:
			p.blocked("node %d cannot be replaced: %v", p.gone, err)
		}
		next(p)
	})
}

func (h *Healer) finish(p *plan) {
	if p.spreading() {
		h.spreadFindings.Store(&p.findings)
	} else if !p.decommissioning() {
		h.findings.Store(&p.findings)
	}
	h.busy.Store(false)
}

// Health says what healing does or waits for. It may be called from anywhere.
func (h *Healer) Health(r *health.Report) {
	for _, all := range []*[]finding{h.findings.Load(), h.spreadFindings.Load(), h.balanceFindings.Load()} {
		if all == nil {
			continue
		}
		for _, f := range *all {
			r.Warning(f.kind, f.cause, f.command)
		}
	}
}

// Metrics writes the healer's metrics. It may be called from anywhere.
func (h *Healer) Metrics(w *metrics.Writer) {
	w.Counter("teralog_heal_moves_total", "Moves that this broker started to replace the replicas of a broker that is gone, or to return replicas to their rack.", float64(h.started.Load()))
}
