package recovery

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/migrate"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Plan says what a recovery from one survivor does, as far as its metadata knows.
type Plan struct {
	Node      wire.NodeID   `json:"node"`
	Cluster   string        `json:"cluster"`
	Level     coord.Level   `json:"feature_level"`
	Term      raft.Term     `json:"term"`
	Index     raft.Index    `json:"index"`
	Written   string        `json:"written,omitempty"`
	Damaged   bool          `json:"damaged"`
	Voters    []wire.NodeID `json:"voters"`
	Lost      []wire.NodeID `json:"lost"`
	Survivors []wire.NodeID `json:"survivors"`
	Needed    bool          `json:"needed"` // false if the broker is the only voter already
	Recovered bool          `json:"recovered"`

	// Partitions, by their best surviving replica.
	InSync    int      `json:"partitions_in_sync"`
	Behind    []string `json:"partitions_behind"`
	NoReplica []string `json:"partitions_without_replica"`

	// Topics with fewer surviving replicas than min.insync.replicas, or in fewer racks than min.insync.racks.
	Lowered []string `json:"topics_min_isr_lowered"`
	Blocked []string `json:"topics_blocked"`

	image *coord.Image
}

// newPlan checks a recovery without the lost brokers. None means the other voters.
func newPlan(dir *storage.Dir, s *coord.Survivor, g Generation, lost []wire.NodeID) (*Plan, error) {
	self, image := dir.Node(), s.Image
	p := &Plan{
		Node: self, Cluster: dir.Cluster().String(), Level: image.Level(), Term: s.Term, Index: s.Index, Damaged: s.Damaged, Voters: s.Voters(), image: image,
		Lost: []wire.NodeID{}, Survivors: []wire.NodeID{}, Behind: []string{}, NoReplica: []string{}, Lowered: []string{}, Blocked: []string{},
	}
	if s.Written > 0 {
		p.Written = formatTime(s.Written)
	}
	interrupted := g.interrupted(dir.ID(), s.Index)
	if len(p.Voters) == 1 && s.Members.Voters[0].Incarnation == raft.UUID(dir.ID()) && !s.Damaged && !interrupted {
		return p, nil
	}
	if err := migrate.CheckRecovery(int(image.Level())); err != nil && s.Index > 0 { // an upgrade was begun
		return nil, err
	}
	if b := image.Broker(self); b == nil || len(b.Dirs) == 0 || b.Dirs[0].ID != dir.ID() {
		return nil, fmt.Errorf("this directory's metadata does not list it as a member; use another survivor than node %d", self)
	}
	if err := p.sortBrokers(lost); err != nil {
		return nil, err
	}
	if p.hasMajority(s.Members.Voters) && p.hasMajority(s.Members.Outgoing) && !interrupted {
		return nil, fmt.Errorf("a majority of the voters %v survives; start them, and the cluster needs no recovery", p.Voters)
	}
	for t := range image.AllTopics() {
		p.addTopic(t)
	}
	p.Needed = true
	return p, nil
}

func (p *Plan) sortBrokers(lost []wire.NodeID) error {
	for _, node := range lost {
		if node == p.Node || p.image.Broker(node) == nil {
			return exitcode.With(exitcode.Usage, fmt.Errorf("--lost: node %d is not another member of node %d's cluster", node, p.Node))
		}
	}
	if len(lost) == 0 {
		lost = p.Voters
	}
	for _, b := range p.image.Brokers() {
		if b.Node != p.Node && (slices.Contains(lost, b.Node) || b.Lost() || len(b.Dirs) == 0) {
			p.Lost = append(p.Lost, b.Node)
		} else {
			p.Survivors = append(p.Survivors, b.Node)
		}
	}
	return nil
}

func (p *Plan) hasMajority(voters []raft.Peer) bool {
	left := 0
	for _, v := range voters {
		node := wire.NodeID(v.ID)
		if intact := node != p.Node || !p.Damaged; intact && p.surviving(node) > 0 && p.image.Broker(node).Dirs[0].ID == wire.UUID(v.Incarnation) {
			left++
		}
	}
	return len(voters) == 0 || left > len(voters)/2
}

// anotherVoterMaySurvive reports whether the quorum is lost even then. Giving that voter
// up by default would discard its replicas.
func (p *Plan) anotherVoterMaySurvive() bool {
	return int(p.surviving(p.Voters...))+1 <= len(p.Voters)/2
}

func (p *Plan) surviving(nodes ...wire.NodeID) (count int64) {
	for _, node := range nodes {
		if slices.Contains(p.Survivors, node) {
			count++
		}
	}
	return count
}

func (p *Plan) addTopic(t *coord.Topic) {
	minISR, blocked := t.MinISRWithout(p.Lost), false
	for n, state := range t.States {
		left := p.surviving(state.Replicas...)
		switch name := fmt.Sprintf("%s/%d", t.Name, n); {
		case left == 0:
			p.NoReplica = append(p.NoReplica, name)
		case p.surviving(state.ISR...)+p.surviving(state.ELR...) == 0:
			p.Behind = append(p.Behind, name)
		default:
			p.InSync++
		}
		survivors := slices.DeleteFunc(slices.Clone(state.Replicas), func(n wire.NodeID) bool { return p.surviving(n) == 0 })
		blocked = blocked || 0 < left && (left < minISR || !p.image.Spans(survivors, t.MinRacks(state)))
	}
	if blocked {
		p.Blocked = append(p.Blocked, t.Name)
	} else if minISR < t.Config.MinISR {
		p.Lowered = append(p.Lowered, t.Name)
	}
}
