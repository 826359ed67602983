package coord

import (
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// demotionTable holds the demotions by node.
const demotionTable = "demotions"

// A Demotion says what is wrong with a broker that runs but cannot do all of its
// work. The affected replicas lead only where no other can. Unlike a fenced broker,
// it keeps serving the partitions that have no other copy.
type Demotion struct {
	Peers     []wire.NodeID // the brokers with which it has a broken link
	NoClients bool          // one of its client ports is unreachable
	Dirs      []wire.UUID   // its full or stalled data directories
	Slow      bool          // it is far slower than its peers

	Evidence string // the measurements when it was demoted, for operators
}

// maxEvidence bounds a stored Demotion.Evidence, in bytes.
const maxEvidence = 1024

// IsZero reports whether nothing is wrong.
func (m Demotion) IsZero() bool { return m.Equal(Demotion{}) }

// Equal reports whether both name the same faults in the same order, whatever their evidence.
func (m Demotion) Equal(o Demotion) bool {
	return slices.Equal(m.Peers, o.Peers) && m.NoClients == o.NoClients && slices.Equal(m.Dirs, o.Dirs) && m.Slow == o.Slow
}

func codeDemotion(c *codec, m *Demotion) {
	codeList(c, &m.Peers, codeInt)
	codeBool(c, &m.NoClients)
	codeList(c, &m.Dirs, codeUUID)
	// A stored demotion may end here.
	if m.Slow || m.Evidence != "" || c.decoding() && c.in.Left() > 0 {
		codeBool(c, &m.Slow)
		codeString(c, &m.Evidence)
		c.require(m.Slow || m.Evidence != "", "optional evidence")
	}
}

// Demotion returns the faults for which a broker is demoted, if any. The slices belong to the image.
func (i *Image) Demotion(node wire.NodeID) Demotion { return i.demotions[node] }

// decodeDemotions follows each change of their table, so that produce and fetch read them without allocating.
func (d *draft) decodeDemotions() {
	d.demotions = nil
	for item := range d.Items(demotionTable, "") {
		node, err := strconv.Atoi(item.Key)
		if err != nil {
			continue
		}
		if d.demotions == nil {
			d.demotions = map[wire.NodeID]Demotion{}
		}
		var m Demotion
		codeDemotion(&codec{in: wire.NewReader(item.Value)}, &m)
		d.demotions[wire.NodeID(node)] = m
	}
}

// Listed reports whether clients should be told of a broker. b may be nil.
func (i *Image) Listed(b *Broker) bool {
	return b != nil && !b.Fenced && (!i.Demotion(b.Node).NoClients || i.Load(b.Node).Leaders > 0)
}

// DemoteBroker replaces a broker's demotion, and in the same entry moves the
// leaderships that it affects. The zero Demotion restores the broker.
type DemoteBroker struct {
	Node     wire.NodeID
	Epoch    int64 // broker epoch
	Demotion Demotion
}

func (c DemoteBroker) code(f *codec) Command {
	codeInt(f, &c.Node)
	codeInt(f, &c.Epoch)
	codeDemotion(f, &c.Demotion)
	return c
}

func (c DemoteBroker) decide(d *decision) error {
	if _, err := d.incarnation(c.Node, c.Epoch); err != nil || c.Demotion.Equal(d.demotion(c.Node)) {
		return err
	}
	if evidence := c.Demotion.Evidence; len(evidence) > maxEvidence {
		c.Demotion.Evidence = strings.ToValidUTF8(evidence[:maxEvidence], "")
	}
	d.demoted = &c
	d.storeDemotion(c.Node, c.Demotion)
	d.eachReplica(c.Node, nil)
	return nil
}

func (d *decision) storeDemotion(node wire.NodeID, m Demotion) {
	var value codec
	codeDemotion(&value, &m)
	d.emit(itemSet{Op{Table: demotionTable, Key: strconv.Itoa(int(node)), Value: value.out, Delete: m.IsZero()}})
}

func (d *decision) demotion(node wire.NodeID) Demotion {
	if d.demoted != nil && d.demoted.Node == node {
		return d.demoted.Demotion
	}
	return d.image.Demotion(node)
}

// impaired reports whether node's replica of p cannot be relied on to replicate.
func (d *decision) impaired(p *Partition, node wire.NodeID) bool {
	m := d.demotion(node)
	dir, _ := p.Dir(node)
	return len(m.Peers) > 0 || slices.Contains(m.Dirs, dir)
}

// asFollower ranks node's replica of p as a member of the ISR.
func (d *decision) asFollower(p *Partition, node wire.NodeID) fitness {
	switch {
	case d.impaired(p, node):
		return unfit
	case d.demotion(node).Slow && !mem.Mutant("slow follower kept"):
		return slow
	}
	return fit
}

// excludes reports whether node's replica stays out of the ISR, where it would hold
// up writes for replica.lag.time. That never costs the ISR its minimum size, its racks or its
// second copy.
func (d *decision) excludes(t *Topic, p *Partition, node wire.NodeID) bool {
	rank := d.asFollower(p, node)
	if node == p.Leader || rank == fit {
		return false
	}
	rest := make([]wire.NodeID, 0, 2*MaxReplicas) // on the stack: leaders ask on every write
	for _, n := range p.ISR {
		if d.asFollower(p, n) > rank {
			rest = append(rest, n)
		}
	}
	return len(rest) >= 2 && (d.image.CanCommit(t, p, rest) || mem.Mutant("demotion below the minimum"))
}

// A fitness ranks the candidates for leadership.
type fitness uint8

const (
	unfit   fitness = iota // demoted: some requests would fail
	slow                   // demoted, but it can hand over without a loss
	drained                // it works, but its broker is to be relieved
	fit
)

func (x *transition) fitness(node wire.NodeID) fitness {
	switch {
	case x.d.demotion(node).NoClients || x.d.impaired(&x.Partition, node):
		return unfit
	case x.d.demotion(node).Slow:
		return slow
	case !x.d.broker(node).willing():
		return drained
	}
	return fit
}

// replaceLeader gives the partition a fitter leader, if there is one.
func (x *transition) replaceLeader() {
	if next := x.best(x.ISR); next != wire.NoNode && x.fitness(next) > x.fitness(x.Leader) {
		if x.fitness(x.Leader) == unfit || x.fitness(x.Leader) == slow && mem.Mutant("slow leader deposed") {
			x.lead(next)
		} else if x.best(filter(x.successor, x.InSync)) == wire.NoNode {
			x.handOver(next)
		}
		return
	}
	// Followers that cannot reach their leader never return to its ISR.
	cutOff := filter(x.ELR, func(n wire.NodeID) bool { return slices.Contains(x.d.demotion(x.Leader).Peers, n) })
	if next := x.best(without(cutOff, x.resigned...)); next != wire.NoNode && x.fitness(next) > unfit {
		x.leave(x.Leader, true)
		x.setISR(filter(x.ISR, func(n wire.NodeID) bool { return !slices.Contains(x.d.demotion(n).Peers, next) }))
		x.lead(next)
	}
}

func (x *transition) dropExcluded() {
	if isr := filter(x.ISR, func(n wire.NodeID) bool { return !x.d.excludes(x.t, &x.Partition, n) }); len(isr) < len(x.ISR) {
		x.setISR(isr)
	}
}
