package group

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// The partitions' leaders hand out a share group's records; see package share. The coordinator
// stores their states as offsets. The sender in an offset's order is the token of the leader
// that loaded it last, so any other commit fences that leader.

// resumeAfter is how long dead letters may wait in a stored state before its leader is reminded.
const resumeAfter = 2 * time.Second

// maxLoadBytes is the size beyond which a response leaves further states to the next request.
const maxLoadBytes = 8 << 20

var errFencedShare = wire.Errorf(wire.CodeConflict, "another broker or a seek has replaced the share group's state")

func (g *group) isShare() bool { return g.protocolType == kafkagroup.ShareType }

// shareGroup returns nil if the named group does not exist or is of another kind.
func (s *machine) shareGroup(name string) (share *shareGroup) {
	if g := s.groups[name]; g != nil {
		share, _ = g.kind.(*shareGroup)
	}
	return share
}

// shareState returns the state of a share group's offset. For another group it is trivial.
func (o offset) shareState() state.State { return state.Decode(o.next, o.wholeMetadata()) }

// clipped returns o for a log whose records from end on are void. It fences a share group's leader.
func (o offset) clipped(end wire.Offset, share bool) offset {
	o.next, o.metadata = state.Clip(o.next, o.wholeMetadata(), end)
	o.table = ""
	if share {
		o.order = wire.CommitOrder{}
	}
	return o
}

// adoptShareKind makes a share group of one that has had no members, if a mirror commits states to it.
func (g *group) adoptShareKind(o wire.GroupOffset) {
	if g.protocolType == "" && len(g.members) == 0 && state.Is(o.Metadata) {
		g.setProtocolType(kafkagroup.ShareType)
		g.save()
	}
}

// markShare gives a share group's offset a state if it has none. A mirror tells the group's kind by that.
func (g *group) markShare(o wire.GroupOffset) wire.GroupOffset {
	if g.isShare() && o.Offset >= 0 && !state.Is(o.Metadata) {
		st := state.At(o.Offset)
		_, o.Metadata = st.Encode()
	}
	return o
}

// CommitMirrored is CommitInOrder for the offsets that a mirror has copied. They are no seek, and
// they decide whether an empty group is a share group, since its source may have reused the name.
func (c *Coordinator) CommitMirrored(who wire.GroupMember, offsets []wire.GroupOffset, order wire.CommitOrder, done func(error)) {
	c.inShard(who.Group, done, func(s *machine) error {
		hasState := slices.ContainsFunc(offsets, func(o wire.GroupOffset) bool { return state.Is(o.Metadata) })
		hasOffset := slices.ContainsFunc(offsets, func(o wire.GroupOffset) bool { return o.Offset >= 0 })
		stale := func(g *group) bool {
			return slices.ContainsFunc(offsets, func(o wire.GroupOffset) bool { return order.Before(g.offsets[o.ID].order) })
		}
		if g := s.groups[who.Group]; g != nil && len(g.members) == 0 && hasOffset && g.protocolType != "" && g.isShare() != hasState && !stale(g) {
			g.setProtocolType("") // adoptShareKind does the rest
			g.save()
		}
		g, err := s.checkCommit(who, offsets, false)
		if err == nil {
			s.commitAll(g, offsets, order, done)
		}
		return err
	})
}

// maxMetadata returns the limit for the metadata of a commit.
func (g *group) maxMetadata(metadata string) int {
	if state.Is(metadata) && (g.isShare() || g.protocolType == "") {
		return state.MaxExtendedBytes
	}
	return wire.MaxCommitMetadata
}

// LoadShares returns the states of partitions, and fences whoever loaded them before.
func (c *Coordinator) LoadShares(req *peer.LoadSharesRequest, done func(*peer.LoadSharesResponse, error)) {
	c.inGroup(req.Group, failure(done), func(g *group) error {
		share, ok := g.kind.(*shareGroup)
		if !ok {
			return g.errNotShare()
		}
		resp := &peer.LoadSharesResponse{Leaders: share.leaders()}
		size := 0
		for _, p := range req.Partitions {
			r := peer.ShareResult{Code: wire.CodeBusy}
			if size < maxLoadBytes {
				r = share.load(p, req.Token)
			}
			resp.Results, size = append(resp.Results, r), size+len(r.Metadata)
		}
		g.shard.Commit(result(done, resp))
		return nil
	})
}

func (g *shareGroup) load(p peer.ShareOfLeader, token uint64) peer.ShareResult {
	switch current := g.shard.partitionState(p.ID); {
	case current == nil || current.LeaderEpoch != p.Epoch: // one of the two may not know of a loss
		return peer.ShareResult{Code: wire.CodeUnknownEpoch}
	case len(g.pending[p.ID]) > 0:
		return peer.ShareResult{Code: wire.CodeUnstableOffset, Pending: g.pending[p.ID][0].producer}
	case g.suspect(p.ID):
		return peer.ShareResult{Code: wire.CodeCoordinatorLoading}
	}
	if _, known := g.offsets[p.ID]; !known {
		if err := g.addPartitions(p.ID.Topic); err != nil {
			return peer.ShareResult{Code: wire.CodeOf(err)}
		}
	}
	o := g.offsets[p.ID]
	o.order = wire.CommitOrder{Sender: token}
	g.shard.Append(g.store(p.ID, o)...)
	return peer.ShareResult{Offset: o.next, Metadata: o.wholeMetadata()}
}

// Once a group has an offset in a topic it has one in each partition, if only -1 for the reset rule.
// So a partition without one has been added since, and all of its records are for the group.

// missingOffsets returns the partitions of a topic that have no offset, and whether that is all of them.
func (g *group) missingOffsets(topic wire.TopicID) (offsets []wire.GroupOffset, all bool) {
	count := g.shard.config.Cluster.TopicByID(topic).Partitions
	for n := range int32(count) {
		id := wire.PartitionID{Topic: topic, Partition: n}
		if _, known := g.offsets[id]; !known {
			offsets = append(offsets, wire.GroupOffset{ID: id, Epoch: wire.NoEpoch})
		}
	}
	return offsets, len(offsets) == count
}

// fillOffsets stores the same offset for the partitions.
func (g *group) fillOffsets(missing []wire.GroupOffset, at wire.Offset) error {
	if err := g.checkOffsets(missing, false); err != nil {
		return err
	}
	var records []shard.Record
	for _, o := range missing {
		o.Offset = at
		records = append(records, g.store(o.ID, g.shard.newOffset(g.markShare(o), wire.CommitOrder{}))...)
	}
	g.shard.appendAll(records)
	return nil
}

// addPartitions fills in the offsets of a topic that the group begins to read, or that has grown.
func (g *shareGroup) addPartitions(topic wire.TopicID) error {
	missing, all := g.missingOffsets(topic)
	if all {
		return g.fillOffsets(missing, -1)
	}
	return g.fillOffsets(missing, 0)
}

// prepareSeek refuses to pass a record that waits for its dead letter. It is also addPartitions for
// the topics that a share group's seek is the first to name.
func (g *shareGroup) prepareSeek(offsets []wire.GroupOffset) error {
	for i, o := range offsets {
		if state.Is(o.Metadata) {
			continue
		}
		passed := func(r state.Run) bool { return r.Kind.Dead() && (r.First < o.Offset || o.Offset < 0) }
		if slices.ContainsFunc(g.offsets[o.ID].shareState().Runs, passed) {
			const format = "group %q has records that wait to become dead letters; share.dead.letters=false drops them"
			return wire.Errorf(wire.CodeBusy, format, g.name)
		}
		if i > 0 && o.ID.Topic == offsets[i-1].ID.Topic {
			continue
		}
		if missing, all := g.missingOffsets(o.ID.Topic); all {
			if err := g.fillOffsets(missing, -1); err != nil {
				return err
			}
		}
	}
	return nil
}

// becomeShare converts a group that has never had members, but may have been given offsets.
// It leaves a share group as it is.
func (g *group) becomeShare() error {
	if g.isShare() {
		return nil
	}
	ids := sortedIDs(g.offsets)
	for _, id := range slices.CompactFunc(ids, func(a, b wire.PartitionID) bool { return a.Topic == b.Topic }) {
		missing, _ := g.missingOffsets(id.Topic)
		if err := g.fillOffsets(missing, -1); err != nil {
			return err
		}
	}
	g.setProtocolType(kafkagroup.ShareType)
	return nil
}

// SaveShares stores states, and responds once they are replicated.
func (c *Coordinator) SaveShares(req *peer.SaveSharesRequest, done func(*peer.SaveSharesResponse, error)) {
	c.inShard(req.Group, failure(done), func(s *machine) error {
		g, resp := s.shareGroup(req.Group), &peer.SaveSharesResponse{}
		if g != nil {
			resp.Leaders, resp.Backlog = g.leaders(), g.backlog
		}
		for _, st := range req.States {
			err := g.checkWriter(st)
			if err == nil && g.offsets[st.ID].order.Before(shareOrder(st)) {
				superseded := g.dropPending(st.ID, 0, g.pendingBefore(st.ID, shareOrder(st)))
				s.appendAll(append(g.commit(st.ID, g.newOffset(st)), superseded...))
			}
			r := peer.ShareResult{Code: wire.CodeOf(err)}
			if err == nil {
				r.Leaving = g.noteState(st.ID)
			}
			resp.Results = append(resp.Results, r)
		}
		if mem.Mutant("share state confirmed before replication") {
			done(resp, nil)
			return nil
		}
		s.Commit(result(done, resp))
		return nil
	})
}

func shareOrder(st peer.ShareState) wire.CommitOrder {
	return wire.CommitOrder{Sender: st.Token, Sequence: st.Sequence}
}

// checkWriter fences the writer of a state. It ignores the shard's memory limit, since the
// acknowledgements that shrink a state need writes too. g may be nil.
func (g *shareGroup) checkWriter(st peer.ShareState) error {
	switch {
	case g == nil || st.Token == 0 || g.offsets[st.ID].order.Sender != st.Token:
		return errFencedShare
	case g.suspect(st.ID):
		return errSuspect
	case len(st.Metadata) > state.MaxExtendedBytes:
		return wire.Errorf(wire.CodeTooLarge, "a share state of %d bytes; the limit is %d", len(st.Metadata), state.MaxExtendedBytes)
	case g.lacksTable(st):
		return errFencedShare
	}
	return nil
}

// stageShares is stage for the states that a transaction of dead letters completes.
func (s *machine) stageShares(req *TxnCommit, number int64) error {
	g := s.shareGroup(req.Group)
	for _, st := range req.Shares {
		if err := g.checkWriter(st); err != nil {
			return err
		}
	}
	var records []shard.Record
	for _, st := range req.Shares {
		if g.offsets[st.ID].order.Before(shareOrder(st)) {
			p := pendingOffset{g.newOffset(st), req.Producer, number}
			p.metadata, p.table = p.wholeMetadata(), "" // the stored table may change before the commit
			g.setPending(st.ID, p)
			g.noteState(st.ID)
			records = append(records, shard.Record{Key: g.pendingKey(st.ID, p.producer), Value: p.encode()})
		}
	}
	s.appendAll(records)
	return nil
}

// resume drives the dead letters of partitions that no member has fetched since a failover.
func (g *shareGroup) resume() {
	config, now := g.shard.config, g.shard.Now()
	var waiting []wire.PartitionID
	limit := SettingsOf(config.Image(), g.name).Share().MaxDeliveries
	nearsLetter := func(r state.Run) bool {
		return r.Kind.Dead() || r.Kind == state.Locked && limit > 0 && r.Deliveries >= limit
	}
	for _, id := range sortedIDs(g.offsets) {
		o := g.offsets[id]
		if age := now.Wall - o.time; 0 <= age && age < resumeAfter.Milliseconds() {
			continue
		}
		if !slices.ContainsFunc(o.shareState().Runs, nearsLetter) {
			continue
		}
		g.shard.sampler.wake(g.group)
		waiting = append(waiting, g.sourceOf(id))
	}
	g.remindLeaders(waiting)
}

// remindLeaders has partitions loaded, so that their dead letters are written. It reports whether any of them can have some.
func (g *shareGroup) remindLeaders(ids []wire.PartitionID) bool {
	config, byLeader := g.shard.config, map[wire.NodeID][]wire.PartitionID{}
	for _, id := range ids {
		if t := config.Image().TopicByID(id.Topic); t != nil && t.Config.Mirror < coord.MirrorTarget { // a copy's state is its mirror's
			leader := config.Cluster.Leader(id)
			byLeader[leader] = append(byLeader[leader], id)
		}
	}
	for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
		if leader != wire.NoNode {
			req := &peer.ResumeSharesRequest{Group: g.name, Partitions: byLeader[leader]}
			config.Cluster.Call(leader, req, new(peer.ResumeSharesResponse), func(error) {}) // the next round repeats it
		}
	}
	return len(byLeader) > 0
}

// sourceOf returns the partition whose redriven records id holds, which is zero if the group no
// longer reads it. Any other partition is its own source.
func (g *shareGroup) sourceOf(id wire.PartitionID) wire.PartitionID {
	cluster := g.shard.config.Cluster
	if name := cluster.TopicByID(id.Topic).Name; wire.IsRetryTopic(name) {
		for other := range g.offsets {
			if other.Partition == id.Partition && wire.RetryTopic(g.name, cluster.TopicByID(other.Topic).Name) == name {
				return other
			}
		}
		return wire.PartitionID{}
	}
	return id
}
