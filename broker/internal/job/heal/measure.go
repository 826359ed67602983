package heal

import (
	"slices"
	"sync"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/balance"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// trafficWindow leaves a broker time to respond before a broadcast gives up on it.
const trafficWindow = node.BroadcastTimeout / 2

// measure asks the brokers for their space, sizes and traffic. The round continues with
// what has arrived within node.BroadcastTimeout.
func (h *Healer) measure(p *plan) {
	if len(p.wanted) == 0 || p.allowance() <= 0 {
		h.finish(p)
		return
	}
	var mu sync.Mutex
	nodes, ids := h.Node.LiveNodes(p.image), slices.Concat(p.wanted, p.arriving)
	requests := []wire.Message{
		&peer.BrokerHeartbeatRequest{},
		&peer.NodeStatusRequest{},
		&peer.NodeStatusRequest{Partitions: ids},
		manageapi.Request(manageapi.Measure, manageapi.MeasureRequest{WindowMillis: trafficWindow.Milliseconds()}),
	}
	unmeasured := len(nodes)
	done := work.Countdown(len(requests), func() {
		if unmeasured > 0 {
			p.rates = nil // a silent broker would look idle
		}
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
		case *peer.BrokerHeartbeatResponse:
			p.space[nodes[i]] = headroom(r.Dirs, h.DiskWarn)
			for _, dir := range r.Dirs {
				p.capacity[nodes[i]] += dir.Total
			}
		case *peer.NodeStatusResponse:
			p.addSizes(nodes[i], ids, r)
		case *wire.ManageResponse:
			var activity manageapi.Activity
			if manageapi.Decode(r.Body, &activity) == nil {
				p.addRates(activity.Partitions)
				unmeasured--
			}
		}
	}
	for _, req := range requests {
		h.Node.Broadcast(nodes, req, collect, done)
	}
}

// addSizes takes a broker's response about its directories, or about the partitions ids.
func (p *plan) addSizes(from wire.NodeID, ids []wire.PartitionID, r *peer.NodeStatusResponse) {
	for _, dir := range r.Dirs {
		p.stored[from] += dir.Bytes
	}
	for n, replica := range r.Replicas[:min(len(r.Replicas), len(ids))] {
		state := p.image.Partition(ids[n])
		if replica.Bytes >= 0 && state.InSync(from) {
			p.bytes[ids[n]] = max(p.bytes[ids[n]], replica.Bytes)
		}
		if n >= len(p.wanted) && slices.Contains(state.Adding, from) {
			p.copied[from] += max(replica.Bytes, 0)
		}
	}
}

func (p *plan) addRates(rows []manageapi.LogRow) {
	for _, row := range rows {
		t := p.image.AnyTopic(row.Topic)
		if t == nil {
			continue
		}
		id := wire.PartitionID{Topic: t.ID, Partition: row.Partition}
		if p.image.Partition(id) != nil {
			p.rates[id] = balance.Rate{In: p.rates[id].In + int64(row.BytesIn), Out: p.rates[id].Out + int64(row.BytesOut)}
		}
	}
}
