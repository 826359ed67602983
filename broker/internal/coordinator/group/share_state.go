package group

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The partitions' leaders hand out a share group's records; see package share. The coordinator
// stores their states as offsets. The sender in an offset's order is the token of the leader
// that loaded it last, so any other commit fences that leader.

// resumeAfter is how long dead letters may wait in a stored state before its leader is reminded.
const resumeAfter = 2 * time.Second

var errFencedShare = wire.Errorf(wire.CodeConflict, "another broker or a seek has replaced the share group's state")

// shares holds the rules of share groups. Those that the paths of all groups call check g's kind themselves.
type shares struct{ g *group }

func (g *group) isShare() bool { return g.protocolType == kafkagroup.ShareType }

// shareState returns the state of a share group's offset. For another group it is trivial.
func (o offset) shareState() state.State { return state.Decode(o.next, o.metadata) }

// clipped returns o for a log whose records from end on are void. It fences a share group's leader.
func (o offset) clipped(end wire.Offset, share bool) offset {
	o.next, o.metadata = state.Clip(o.next, o.metadata, end)
	if share {
		o.order = wire.CommitOrder{}
	}
	return o
}

// adopt makes a share group of one that has had no members, if a mirror commits states to it.
func (sh shares) adopt(o wire.GroupOffset) {
	g := sh.g
	if g.protocolType == "" && len(g.members) == 0 && state.Is(o.Metadata) && g.shard.config.Image().Level() >= coord.Level4 {
		g.protocolType = kafkagroup.ShareType
		g.save()
	}
}

// maxMetadata returns the limit for the metadata of a commit.
func (sh shares) maxMetadata(metadata string) int {
	g := sh.g
	if state.Is(metadata) && (g.isShare() || g.protocolType == "") && g.shard.config.Image().Level() >= coord.Level4 {
		return state.MaxBytes
	}
	return wire.MaxCommitMetadata
}

// LoadShares returns the states of partitions, and fences whoever loaded them before.
func (c *Coordinator) LoadShares(req *manageapi.LoadSharesRequest, done func(*manageapi.SharesResponse, error)) {
	c.inGroup(req.Group, failure(done), func(g *group) error {
		if !g.isShare() {
			return shares{g}.errOtherKind()
		}
		resp := &manageapi.SharesResponse{}
		for _, p := range req.Partitions {
			resp.Results = append(resp.Results, shares{g}.load(p, req.Token))
		}
		g.shard.Commit(result(done, resp))
		return nil
	})
}

func (sh shares) load(p manageapi.ShareOfLeader, token uint64) manageapi.ShareResult {
	g := sh.g
	switch current := g.shard.partitionState(p.ID); {
	case current == nil || current.LeaderEpoch != p.Epoch: // one of the two may not know of a loss
		return manageapi.ShareResult{Code: wire.CodeUnknownEpoch}
	case len(g.pending[p.ID]) > 0:
		return manageapi.ShareResult{Code: wire.CodeUnstableOffset, Pending: g.pending[p.ID][0].producer}
	case g.suspect(p.ID):
		return manageapi.ShareResult{Code: wire.CodeCoordinatorLoading}
	}
	if _, known := g.offsets[p.ID]; !known {
		if err := sh.addPartitions(p.ID); err != nil {
			return manageapi.ShareResult{Code: wire.CodeOf(err)}
		}
	}
	o := g.offsets[p.ID]
	o.order = wire.CommitOrder{Sender: token}
	g.shard.Append(g.store(p.ID, o))
	return manageapi.ShareResult{Offset: o.next, Metadata: o.metadata}
}

// addPartitions gives an offset to each partition of id's topic that lacks one. Once the group reads
// the topic such a partition is a new one, and all of its records are for the group.
func (sh shares) addPartitions(id wire.PartitionID) error {
	g := sh.g
	var missing []wire.GroupOffset
	first := wire.Offset(-1)
	for n := range int32(max(g.shard.config.Cluster.TopicByID(id.Topic).Partitions, int(id.Partition)+1)) {
		other := wire.PartitionID{Topic: id.Topic, Partition: n}
		if o, known := g.offsets[other]; !known {
			missing = append(missing, wire.GroupOffset{ID: other, Epoch: wire.NoEpoch})
		} else if state.Is(o.metadata) {
			first = 0
		}
	}
	if err := g.checkOffsets(missing, false); err != nil {
		return err
	}
	var records []shard.Record
	for _, o := range missing {
		o.Offset = first
		records = append(records, g.store(o.ID, g.shard.newOffset(o, wire.CommitOrder{})))
	}
	g.shard.appendAll(records)
	return nil
}

// SaveShares stores states, and responds once they are replicated.
func (c *Coordinator) SaveShares(req *manageapi.SaveSharesRequest, done func(*manageapi.SharesResponse, error)) {
	c.inShard(req.Group, failure(done), func(s *machine) error {
		g, resp := s.groups[req.Group], &manageapi.SharesResponse{}
		for _, st := range req.States {
			err := shares{g}.checkWriter(st)
			if err == nil && g.offsets[st.ID].order.Before(shareOrder(st)) {
				superseded := g.dropPending(st.ID, 0, g.pendingBefore(st.ID, shareOrder(st)))
				s.appendAll(append([]shard.Record{g.commit(st.ID, s.newShare(st))}, superseded...))
			}
			resp.Results = append(resp.Results, manageapi.ShareResult{Code: wire.CodeOf(err)})
		}
		if mem.Mutant("share state confirmed before replication") {
			done(resp, nil)
			return nil
		}
		s.Commit(result(done, resp))
		return nil
	})
}

func shareOrder(st manageapi.ShareState) wire.CommitOrder {
	return wire.CommitOrder{Sender: st.Token, Sequence: st.Sequence}
}

func (s *machine) newShare(st manageapi.ShareState) offset {
	return s.newOffset(wire.GroupOffset{ID: st.ID, Offset: st.Offset, Epoch: wire.NoEpoch, Metadata: st.Metadata}, shareOrder(st))
}

// checkWriter fences the writer of a state. It ignores the shard's memory limit, since the
// acknowledgements that shrink a state need writes too. g may be nil.
func (sh shares) checkWriter(st manageapi.ShareState) error {
	g := sh.g
	switch {
	case g == nil || !g.isShare() || st.Token == 0 || g.offsets[st.ID].order.Sender != st.Token:
		return errFencedShare
	case g.suspect(st.ID):
		return errSuspect
	case len(st.Metadata) > state.MaxBytes:
		return wire.Errorf(wire.CodeTooLarge, "a share state of %d bytes; the limit is %d", len(st.Metadata), state.MaxBytes)
	}
	return nil
}

// stageShares is stage for the states that a transaction of dead letters completes.
func (s *machine) stageShares(req *TxnCommit, number int64) error {
	g := s.groups[req.Group]
	for _, st := range req.Shares {
		if err := (shares{g}).checkWriter(st); err != nil {
			return err
		}
	}
	var records []shard.Record
	for _, st := range req.Shares {
		if g.offsets[st.ID].order.Before(shareOrder(st)) {
			p := pendingOffset{s.newShare(st), req.Producer, number}
			g.setPending(st.ID, p)
			records = append(records, shard.Record{Key: g.pendingKey(st.ID, p.producer), Value: p.encode()})
		}
	}
	s.appendAll(records)
	return nil
}

// resume drives the dead letters of partitions that no member has fetched since a failover.
func (sh shares) resume() {
	g := sh.g
	if !g.isShare() {
		return
	}
	config, now := g.shard.config, g.shard.Now()
	byLeader := map[wire.NodeID][]wire.PartitionID{}
	for _, id := range sortedIDs(g.offsets) {
		o := g.offsets[id]
		if age := now.Wall - o.time; 0 <= age && age < resumeAfter.Milliseconds() {
			continue
		}
		if st := o.shareState(); st.Count(state.Kind.Dead) == 0 {
			continue
		}
		id = sh.sourceOf(id)
		t, leader := config.Image().TopicByID(id.Topic), config.Cluster.Leader(id)
		if t != nil && t.Config.Mirror < coord.MirrorTarget && leader != wire.NoNode { // a copy's state is its mirror's
			byLeader[leader] = append(byLeader[leader], id)
		}
	}
	for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
		req := manageapi.Request(manageapi.ResumeShares, manageapi.ResumeSharesRequest{Group: g.name, Partitions: byLeader[leader]})
		config.Cluster.Call(leader, req, new(wire.ManageResponse), func(error) {}) // the next round repeats it
	}
}

// sourceOf returns the partition whose redriven records id holds, or id itself.
func (sh shares) sourceOf(id wire.PartitionID) wire.PartitionID {
	g := sh.g
	cluster := g.shard.config.Cluster
	if name := cluster.TopicByID(id.Topic).Name; wire.IsRetryTopic(name) {
		for other := range g.offsets {
			if other.Partition == id.Partition && wire.RetryTopic(g.name, cluster.TopicByID(other.Topic).Name) == name {
				return other
			}
		}
	}
	return id
}
