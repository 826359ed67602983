package monitor

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/clusterhealth"
	"github.com/teralog/teralog/wire"
)

// Racks is the probe of the placement over racks. It looks again only at topics that have changed or
// have a finding. The zero value is ready, and it is safe for concurrent use.
type Racks struct {
	mu      sync.Mutex
	brokers []*coord.Broker // by whose racks the topics were selected
	atRisk  changes.Selection
}

// Check reports what the loss of one rack would cost, and what keeps min.insync.racks from
// being met. The findings are about the cluster, so only the controller should call it.
func (m *Racks) Check(r *health.Report, image *coord.Image, voters []wire.NodeID) {
	c := rackCheck{report: r, image: image, hosts: clusterhealth.Racks{}}
	var all []wire.NodeID
	for _, b := range image.Brokers() {
		all = append(all, b.Node)
		if !b.Witness() {
			c.hosts[b.Node] = b.Rack
		}
	}
	several := image.Spans(all, 2) // one rack is not meant to be survived
	if several {
		c.checkBrokers()
		c.checkQuorum(voters)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	sameRack := func(a, b *coord.Broker) bool { return a.Node == b.Node && a.Rack == b.Rack }
	if brokers := image.Brokers(); !slices.EqualFunc(brokers, m.brokers, sameRack) {
		m.brokers, m.atRisk = brokers, changes.Selection{}
	}
	hasFinding := func(t *coord.Topic) bool {
		trial := rackCheck{report: new(health.Report), image: image, hosts: c.hosts}
		trial.checkTopic(t, several)
		return len(trial.report.Findings()) > 0
	}
	for _, t := range m.atRisk.Update(image, hasFinding) {
		c.checkTopic(t, several)
	}
}

type rackCheck struct {
	report *health.Report
	image  *coord.Image
	hosts  clusterhealth.Racks
}

func (c rackCheck) add(severity wire.Severity, kind, command, format string, args ...any) {
	c.report.Add(wire.Finding{Kind: kind, Severity: severity, Node: wire.NoNode, Cause: fmt.Sprintf(format, args...), Command: command})
}

// fullest returns the rack with the most of nodes, and how many it has.
func (c rackCheck) fullest(nodes []wire.NodeID) (rack string, most int) {
	for _, node := range nodes {
		candidate, count := c.image.Rack(node), 0
		for _, other := range nodes {
			if c.image.Rack(other) == candidate {
				count++
			}
		}
		if candidate != "" && count > most {
			rack, most = candidate, count
		}
	}
	return rack, most
}

func (c rackCheck) checkBrokers() {
	for _, b := range c.image.Brokers() {
		switch replicas := c.image.Load(b.Node).Replicas; {
		case b.Rack == "" && b.Epoch != 0:
			c.add(wire.SeverityWarning, "rack_missing", "teralog node ls", "node %d has no rack, and does not count towards min.insync.racks", b.Node)
		case b.Witness() && replicas > 0:
			c.add(wire.SeverityWarning, "witness_replicas", "teralog cluster moves",
				"node %d is a witness, and keeps %d replicas until other brokers have taken them", b.Node, replicas)
		}
	}
}

func (c rackCheck) checkQuorum(voters []wire.NodeID) {
	running, byRack := 0, map[string]int{}
	for _, node := range voters {
		if b := c.image.Broker(node); b.Active() {
			running++
			byRack[b.Rack]++
		}
	}
	for _, rack := range slices.Sorted(maps.Keys(byRack)) {
		if left := running - byRack[rack]; rack != "" && left <= len(voters)/2 {
			c.add(wire.SeverityWarning, "rack_quorum", "teralog cluster voters",
				"the loss of rack %q would lose the quorum: %d of %d voters run elsewhere", rack, left, len(voters))
		}
	}
}

func (c rackCheck) checkTopic(t *coord.Topic, severalRacks bool) {
	if t.Trashed() {
		return
	}
	c.checkCommits(t)
	if severalRacks {
		c.checkRecords(t)
		c.checkSoleReplicas(t)
		c.checkRemainingSite(t)
	}
}

// checkSoleReplicas warns of the first partition of t whose writes one broker would stop.
func (c rackCheck) checkSoleReplicas(t *coord.Topic) {
	argument := health.Quote(t.Name)
	for n, p := range t.States {
		if f, found := c.hosts.SoleReplica(t.Name, argument, n, p.Assigned(), t.MinRacks(p)); found {
			c.report.Add(f)
			return
		}
	}
}

// checkRemainingSite reports the first partition of t that is left with one of its two racks, and
// that a lower min.insync.racks does not help.
func (c rackCheck) checkRemainingSite(t *coord.Topic) {
	for n, p := range t.States {
		if p.Leader == wire.NoNode || len(p.ISR) >= int(t.Config.MinISR) || c.image.Spans(p.ISR, 2) {
			continue
		}
		if c.image.Spans(p.Replicas, 2) && !c.image.Spans(p.Replicas, 3) {
			command := fmt.Sprintf("teralog topic alter -c min.insync.replicas=%d %s", len(p.ISR), health.Quote(t.Name))
			c.add(wire.SeverityProblem, "rack_min_isr", command,
				"%s/%d has only the replicas %v of rack %q in sync, and commits nothing until others are, or min.insync.replicas=%d is lowered",
				t.Name, n, p.ISR, c.image.Rack(p.Leader), t.Config.MinISR)
			return
		}
	}
}

// checkCommits reports the first partition of t that min.insync.racks stops.
func (c rackCheck) checkCommits(t *coord.Topic) {
	for n, p := range t.States {
		switch racks := t.MinRacks(p); {
		case !c.image.Spans(p.Assigned(), racks):
			c.add(wire.SeverityProblem, "rack_placement", "teralog cluster rebalance",
				"%s/%d has min.insync.racks=%d, but its replicas %v are in fewer racks", t.Name, n, racks, p.Assigned())
			return
		case p.Leader != wire.NoNode && !c.image.Spans(p.ISR, racks):
			c.add(wire.SeverityProblem, "under_min_racks", "teralog partition ls --unhealthy",
				"%s/%d commits nothing until replicas in %d racks are in sync, or min.insync.racks is lowered", t.Name, n, racks)
			return
		}
	}
}

// checkRecords warns if a partition of t has, or may commit, records that only one rack holds.
func (c rackCheck) checkRecords(t *coord.Topic) {
	var cause, command string
	for n, p := range t.States {
		electable := slices.Concat(p.ISR, p.ELR)
		if rack, count := c.fullest(electable); count > 0 && count == len(electable) {
			cause = fmt.Sprintf("the loss of rack %q would lose records of %s/%d: no replica elsewhere is in sync", rack, t.Name, n)
			command = "teralog partition ls " + health.Quote(t.Name)
			break
		}
		if rack, count := c.fullest(p.Assigned()); cause == "" && t.MinRacks(p) == 1 && count >= int(t.Config.MinISR) {
			cause = fmt.Sprintf("the loss of rack %q after a network split would lose records of %s/%d: it can commit there alone", rack, t.Name, n)
			command = "teralog topic defaults -c min.insync.racks=2"
			if slices.ContainsFunc(t.Settings, func(s wire.Setting) bool { return s.Key == coord.KeyMinRacks }) {
				command = "teralog topic alter -c min.insync.racks=2 " + health.Quote(t.Name)
			}
		}
	}
	if cause != "" {
		c.add(wire.SeverityWarning, "rack_records", command, "%s", cause)
	}
}
