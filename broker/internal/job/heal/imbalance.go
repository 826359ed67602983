package heal

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/balance"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	imbalanceInterval = time.Minute      // between two checks
	imbalanceDelay    = 30 * time.Minute // for which a topic is skewed before health says so
)

// disks holds the directories of each broker.
type disks map[wire.NodeID][]wire.DirDescription

// An imbalance follows the topics that a rebalance would spread much better. It looks again
// only at those that have changed, unless the brokers have. The zero value is ready.
type imbalance struct {
	next    time.Duration   // of the next check
	disks   disks           // as last measured; nil until some skew has lasted
	brokers []*coord.Broker // by which, and by whose shares, skewed was selected
	shares  []int
	skewed  changes.Selection
	since   map[wire.TopicID]time.Duration
}

// observe returns the finding about the topics that have been skewed for long, if there are any.
func (m *imbalance) observe(image *coord.Image, now time.Duration) []finding {
	brokers := image.Brokers()
	equal, measured := describeNodes(brokers, nil), describeNodes(brokers, m.disks)
	if shares := balance.Shares(measured); !slices.Equal(brokers, m.brokers) || !slices.Equal(shares, m.shares) {
		m.brokers, m.shares, m.skewed = brokers, shares, changes.Selection{}
	}
	// A new topic is spread equally and a rebalanced one by disks, so either will do.
	skewed := func(t *coord.Topic) bool {
		if t.Trashed() || len(t.States) < balance.MinSkew || slices.ContainsFunc(t.States, (*coord.Partition).Moving) {
			return false
		}
		statuses := describePartitions(t)
		return balance.Skewed(equal, statuses) && balance.Skewed(measured, statuses)
	}
	var lasting []string
	before := m.since
	m.since = map[wire.TopicID]time.Duration{}
	for _, t := range m.skewed.Update(image, skewed) {
		since, known := before[t.ID]
		if !known {
			since = now
		}
		m.since[t.ID] = since
		if now-since >= imbalanceDelay {
			lasting = append(lasting, t.Name)
		}
	}
	if len(lasting) == 0 {
		return nil
	}
	cause := fmt.Sprintf("topics whose leaders or replicas have been spread unevenly for %.0f minutes or more: %d, such as %s",
		imbalanceDelay.Minutes(), len(lasting), lasting[len(lasting)-1]) // the users' topics come last
	return []finding{{"imbalance", cause, "teralog cluster rebalance --dry-run"}}
}

func describeNodes(brokers []*coord.Broker, disks disks) (nodes []wire.NodeDescription) {
	for _, b := range brokers {
		dirs := disks[b.Node]
		if dirs == nil {
			dirs = []wire.DirDescription{{Free: -1}}
		}
		nodes = append(nodes, wire.NodeDescription{ID: b.Node, Rack: b.Rack, Pool: b.Pool, Up: b.Active(), Draining: b.Draining, Leaving: b.Leaving, Dirs: dirs})
	}
	return nodes
}

func describePartitions(t *coord.Topic) []wire.PartitionStatus {
	all := make([]wire.PartitionStatus, len(t.States))
	for n, p := range t.States {
		all[n] = wire.PartitionStatus{
			ID: wire.PartitionID{Topic: t.ID, Partition: int32(n)}, Pool: t.Config.Pool, LeaderRack: t.Config.LeaderRack,
			MinRacks: int16(t.MinRacks(p)), ISR: p.ISR, Replicas: make([]wire.ReplicaStatus, len(p.Replicas)),
		}
		for at, node := range p.Replicas {
			all[n].Replicas[at].Node = node
		}
	}
	return all
}

// checkBalance publishes a lasting imbalance, once the sizes of the disks have confirmed it.
func (h *Healer) checkBalance(image *coord.Image, now time.Duration) {
	if measured := h.disks.Swap(nil); measured != nil {
		h.imbalance.disks = *measured
		findings := h.imbalance.observe(image, now)
		h.balanceFindings.Store(&findings)
	}
	if now < h.imbalance.next {
		return
	}
	h.imbalance.next = now + imbalanceInterval
	if h.imbalance.observe(image, now) == nil {
		h.balanceFindings.Store(nil)
		return
	}
	var mu sync.Mutex
	nodes, measured := h.Node.LiveNodes(image), disks{}
	h.Node.Broadcast(nodes, &peer.NodeStatusRequest{}, func(i int, resp wire.Message, err error) {
		if status, ok := resp.(*peer.NodeStatusResponse); ok && err == nil {
			mu.Lock()
			defer mu.Unlock()
			measured[nodes[i]] = slices.Clone(status.Dirs)
		}
	}, func() { h.disks.Store(&measured) })
}
