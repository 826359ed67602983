package coord

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// defaultVoters is how many voters a cluster gets once it has that many brokers.
const defaultVoters = 3

// member returns a copy of the broker that an operator named.
func (d *decision) member(node wire.NodeID) (Broker, error) {
	if b := d.broker(node); b != nil {
		return *b, nil
	}
	return Broker{}, invalid("the cluster has no node %d; see `teralog node ls`", node)
}

// DrainBroker moves leadership away from a broker wherever another replica is
// in sync, and keeps it away, also across restarts. Undo reverses that, and
// stops a decommission from starting further moves.
type DrainBroker struct {
	Request wire.UUID // as in CreateTopic
	Node    wire.NodeID
	Undo    bool
}

func (c DrainBroker) requestID() wire.UUID { return c.Request }

func (c DrainBroker) decide(d *decision) error {
	b, err := d.member(c.Node)
	if err != nil {
		return err
	}
	if !c.Undo {
		b.Draining = true
		d.setBroker(b, nil)
		return nil
	}
	wasLeaving := b.Leaving
	b.Draining, b.Leaving = false, false
	d.setBroker(b, func(x *transition) {
		if wasLeaving && !slices.Contains(x.Assigned(), c.Node) && x.canCancelMove() {
			x.cancelMove()
		}
		if x.best(x.ISR) == c.Node {
			x.handOver(c.Node)
		}
	})
	return nil
}

// DecommissionBroker has the controller move all replicas off a broker, take
// its vote and then remove it. The broker may be dead. It is refused if the
// other brokers cannot hold the replicas or form a quorum.
type DecommissionBroker struct {
	Request      wire.UUID // as in CreateTopic
	Node         wire.NodeID
	ValidateOnly bool
}

func (c DecommissionBroker) requestID() wire.UUID { return c.Request }

func (c DecommissionBroker) decide(d *decision) error {
	b, err := d.member(c.Node)
	if err != nil {
		return err
	}
	b.Leaving = true
	d.changed = &b
	if err := d.checkQuorum(d.wantedVoters()); err != nil {
		return err
	}
	for t := range d.image.AllTopics() {
		for n, p := range t.States {
			if !slices.Contains(p.Assigned(), c.Node) {
				continue
			}
			switch _, err := d.replaceLeaving(t, p); {
			case t.Trashed() && (err != nil || p.Leader == wire.NoNode):
				return invalid("node %d has a replica of the deleted topic %s that cannot be moved; run `teralog topic purge %[2]s` or undelete it first", c.Node, t.Name)
			case p.Leader == wire.NoNode:
				return invalid("%s/%d is offline, so its replica on node %d cannot be moved; restore a leader or delete the topic first", t.Name, n, c.Node)
			case wire.CodeOf(err) == wire.CodeInvalidSetting:
				return invalid("node %d cannot be decommissioned: %s/%d would be left in fewer racks than min.insync.racks; add a node to its rack, or lower the setting",
					c.Node, t.Name, n)
			case err != nil:
				return invalid("node %d cannot be decommissioned: %s/%d has %d replicas and no other node can take one; add a node, or lower the count with `teralog topic alter %s -r N`",
					c.Node, t.Name, n, len(p.Assigned()), t.Name)
			}
		}
	}
	if !c.ValidateOnly {
		d.setBroker(b, nil)
	}
	return nil
}

// replaceLeaving returns p's replicas with other brokers in place of those that
// are being decommissioned or are witnesses.
func (d *decision) replaceLeaving(t *Topic, p *Partition) ([]wire.NodeID, error) {
	staying := filter(p.Assigned(), func(n wire.NodeID) bool { return !d.leaving(n) && !d.broker(n).Witness() })
	count := len(p.Assigned())
	if t.Internal() && !slices.ContainsFunc(p.Assigned(), d.leaving) { // it may predate the witness's registration
		count = min(count, max(d.placement(t).brokers(), int(t.Config.MinISR)))
	}
	target, err := d.placement(t).replace(staying, count, p.Assigned()[0])
	if err != nil {
		return nil, err
	}
	return target, d.image.checkSpan(t, target, wire.CodeInvalidSetting)
}

func (d *decision) leaving(node wire.NodeID) bool {
	b := d.broker(node)
	return b != nil && b.Leaving
}

// SetVoters chooses the brokers that vote on the metadata; Coord.Voters shows
// when the change is complete. Without it, or after an empty list, the voters
// stay as they are, except that fewer than three grow to three.
type SetVoters struct {
	Request      wire.UUID // as in CreateTopic
	Nodes        []wire.NodeID
	ValidateOnly bool
	Automatic    bool // the cluster chose them; see Image.VotersChosen.
}

func (c SetVoters) code(f *codec) Command {
	codeUUID(f, &c.Request)
	codeList(f, &c.Nodes, codeInt)
	codeBool(f, &c.ValidateOnly)
	codeTrailingFlag(f, &c.Automatic)
	return c
}

func (c SetVoters) requestID() wire.UUID { return c.Request }

func (c SetVoters) decide(d *decision) error {
	nodes := slices.Compact(slices.Sorted(slices.Values(c.Nodes)))
	if len(nodes) > raft.MaxMembers {
		return invalid("%d voters; the limit is %d", len(nodes), raft.MaxMembers)
	}
	if leaving := filter(nodes, d.leaving); len(leaving) > 0 {
		return invalid("node %d is being decommissioned and cannot be a voter", leaving[0])
	}
	for _, node := range without(nodes, nodesOf(d.members.Voters)...) {
		if b, err := d.member(node); err != nil {
			return err
		} else if !b.Active() {
			return invalid("node %d is down and cannot become a voter", node)
		}
	}
	if len(nodes) > 0 {
		if err := d.checkQuorum(nodes); err != nil {
			return err
		}
	}
	if !c.ValidateOnly {
		d.emit(votersSet{nodes})
		c.noteChooser(d)
	}
	return nil
}

func (d *decision) checkQuorum(voters []wire.NodeID) error {
	up := filter(voters, func(n wire.NodeID) bool { return d.broker(n).Active() })
	if len(voters) == 0 {
		return invalid("the metadata would lose its quorum: no running node is left to be a voter")
	}
	if len(up) <= len(voters)/2 {
		return invalid("the metadata would lose its quorum: %d of the %d remaining voters %v are up", len(up), len(voters), voters)
	}
	return nil
}

// wantedVoters returns the brokers that should vote, ascending.
func (d *decision) wantedVoters() []wire.NodeID {
	current := nodesOf(d.members.Voters)
	chosen, count := d.image.voters, len(d.image.voters)
	if count == 0 {
		chosen, count = current, max(len(current), defaultVoters)
	}
	voters := filter(chosen, func(n wire.NodeID) bool { return !d.leaving(n) })
	for len(voters) < count {
		next := d.nextVoter(voters, current)
		if next == wire.NoNode {
			break
		}
		voters = with(voters, next)
	}
	if len(chosen) == 1 && len(voters) == 2 {
		voters = voters[:1] // two voters survive no failure and have twice as many
	}
	return slices.Sorted(slices.Values(voters))
}

// nextVoter returns the best broker to add to voters, or NoNode: one that votes
// already, else an active one from the rack with the fewest voters.
func (d *decision) nextVoter(voters, current []wire.NodeID) wire.NodeID {
	best, fewest := wire.NoNode, len(voters)+1
	for b := range cow.Values(d.image.brokers) {
		if slices.Contains(voters, b.Node) || d.leaving(b.Node) {
			continue
		}
		if slices.Contains(current, b.Node) {
			return b.Node
		}
		if n := d.image.inRack(voters, b.Rack); b.Active() && n < fewest {
			best, fewest = b.Node, n
		}
	}
	return best
}

// voterChange returns the voters that Raft should change to now, or nil.
//
// A new voter, or the new disk of a wiped one, must be an active broker. It has
// then followed the log as an observer, so it does not hold up commits.
func (d *decision) voterChange() []raft.Peer {
	nodes := d.keepUnreplaced(d.wantedVoters())
	if len(d.members.Outgoing) > 0 || d.checkQuorum(nodes) != nil {
		return nil
	}
	var voters []raft.Peer
	for _, node := range nodes {
		at := slices.Index(nodesOf(d.members.Voters), node)
		switch b := d.broker(node); {
		case b.Active():
			voters = append(voters, raft.Peer{ID: raft.NodeID(node), Incarnation: raft.UUID(b.Dirs[0].ID)})
		case at >= 0:
			voters = append(voters, d.members.Voters[at])
		default:
			return nil
		}
	}
	if slices.Equal(voters, d.members.Voters) {
		return nil
	}
	return voters
}

// keepUnreplaced adds the leaving voters whose only possible successors are down.
// Going on without them could leave two voters, and the loss of either disk would
// then end the cluster.
func (d *decision) keepUnreplaced(wanted []wire.NodeID) []wire.NodeID {
	current := nodesOf(d.members.Voters)
	leaving := filter(current, d.leaving)
	if len(leaving) == 0 {
		return wanted
	}
	leaving = with(filter(leaving, func(n wire.NodeID) bool { return d.broker(n).Active() }), leaving...) // running ones first
	staying := filter(d.image.Brokers(), func(b *Broker) bool { return !b.Leaving })
	missing := min(cmp.Or(len(d.image.voters), len(current)), len(staying)) - len(wanted)
	return slices.Sorted(slices.Values(with(wanted, leaving[:min(max(missing, 0), len(leaving))]...)))
}

func nodesOf(peers []raft.Peer) []wire.NodeID {
	nodes := make([]wire.NodeID, len(peers))
	for n, p := range peers {
		nodes[n] = wire.NodeID(p.ID)
	}
	return nodes
}
