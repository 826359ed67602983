package group

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// After an election that lost records, new records get their offsets, and a group that
// had read the lost ones would skip those. So each offset carries its partition's leader
// epoch. One from before the latest loss is suspect until the leader has said how much
// of the log it has kept.

const (
	lossCheckInterval = 500 * time.Millisecond
	maxLossQueries    = 4096 // in one request
	// maxEpochLead is longer than a serving broker's metadata can lag. An epoch that is still
	// unknown then is not of this log, and would keep its offset from ever being checked.
	maxEpochLead = 15 * time.Second
)

var errSuspect = wire.Errorf(wire.CodeCoordinatorLoading, "the group's offsets are being checked after a possible loss")

// A Rewind reports an offset that has returned to the first lost record.
type Rewind struct {
	Group    string
	ID       wire.PartitionID
	From, To wire.Offset
}

// lossCheck is a machine's progress in checking suspect offsets.
type lossCheck struct {
	seen      *coord.Image         // in the last check
	unchecked map[string]*group    // the others have no suspect offset in that
	asking    map[wire.NodeID]bool // leaders with a request in flight

	rewinds int64 // the version of coord.RewindTable that all offsets reflect
}

type suspectOffset struct {
	group *group
	id    wire.PartitionID
	asOf  wire.Epoch
	query wire.OffsetQuery
}

// partitionState returns nil for an unknown partition.
func (s *machine) partitionState(id wire.PartitionID) *coord.Partition {
	return s.config.Image().Partition(id)
}

// newOffset returns the stored form of an offset that is committed now.
func (s *machine) newOffset(o wire.GroupOffset, order wire.CommitOrder) offset {
	asOf := wire.NoEpoch
	if p := s.partitionState(o.ID); p != nil {
		asOf = max(p.LeaderEpoch, o.Epoch) // the consumer may be ahead of this broker's metadata
	}
	return offset{next: o.Offset, epoch: o.Epoch, asOf: asOf, time: s.Now().Wall, metadata: o.Metadata, order: order}
}

// suspectIn reports whether o awaits a check by p's leader. p may be nil.
func (o offset) suspectIn(p *coord.Partition) bool {
	return p != nil && p.Leader != wire.NoNode && o.asOf != wire.NoEpoch && o.asOf < p.LossEpoch &&
		!mem.Mutant("group offset stays beyond a loss")
}

// undatedIn reports whether o lacks an epoch that p is known to have had. p may be nil.
func (o offset) undatedIn(p *coord.Partition) bool {
	return o.asOf == wire.NoEpoch || p != nil && o.asOf > p.LeaderEpoch
}

// replacing returns o as the successor of old. While p has no leader, old cannot be checked,
// and o may come from the same lost records. p may be nil.
func (o offset) replacing(old offset, p *coord.Partition) offset {
	if p != nil && p.Leader == wire.NoNode && old.asOf != wire.NoEpoch && max(old.asOf, o.epoch) < p.LossEpoch {
		o.asOf = old.asOf
	}
	return o
}

func (g *group) suspect(id wire.PartitionID) bool {
	o, ok := g.offsets[id]
	return ok && o.suspectIn(g.shard.partitionState(id))
}

// checkLosses asks the leaders about suspect offsets, now and periodically.
func (s *machine) checkLosses() {
	s.NewTimer(s.checkLosses).Reset(lossCheckInterval)
	s.followRewinds()
	image := s.config.Image()
	byLeader := map[wire.NodeID][]suspectOffset{}
	if s.losses.seen == nil || mayMakeSuspects(s.losses.seen, image) {
		maps.Copy(s.losses.unchecked, s.groups)
	}
	s.losses.seen = image
	for _, g := range sortedValues(s.losses.unchecked) {
		if g.collectSuspects(image, byLeader) {
			s.sampler.wake(g)
		} else {
			delete(s.losses.unchecked, g.name)
		}
	}
	for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
		if all := byLeader[leader]; !s.losses.asking[leader] {
			s.askIntactEnds(leader, all[:min(len(all), maxLossQueries)])
		}
	}
}

// mayMakeSuspects reports whether a change of the metadata can affect offsets that have passed a check.
func mayMakeSuspects(old, image *coord.Image) bool {
	for c := range image.Changes(old) {
		switch {
		case c.New == nil:
		case c.Old == nil:
			if _, restores := image.Imported(c.ID.Topic); restores > 0 || c.New.LossEpoch > 0 {
				return true
			}
		case c.New.LossEpoch != c.Old.LossEpoch, c.New.LeaderEpoch < c.Old.LeaderEpoch,
			c.New.LossEpoch > 0 && (c.Old.Leader == wire.NoNode || c.New.LeaderEpoch != c.Old.LeaderEpoch):
			return true
		}
	}
	return false
}

// collectSuspects also gives an epoch to the offsets from before feature level 4, and to
// those with a foreign one. It returns whether the group needs another check.
func (g *group) collectSuspects(image *coord.Image, byLeader map[wire.NodeID][]suspectOffset) (again bool) {
	due := map[wire.PartitionID]*coord.Partition{}
	for id, o := range g.offsets {
		switch p := image.Partition(id); {
		case p == nil: // until it appears, or the offset is dropped
			again = true
		case o.undatedIn(p) && o.asOf != wire.NoEpoch && g.shard.Now().Wall-o.time < maxEpochLead.Milliseconds():
			again = true
		case o.undatedIn(p) || o.suspectIn(p):
			due[id] = p
		}
	}
	if len(due) == 0 {
		g.suspectFor = 0
		return again
	}
	g.suspectFor += lossCheckInterval
	for _, id := range sortedIDs(due) {
		o, p := g.offsets[id], due[id]
		if o.undatedIn(p) {
			o.asOf = p.LeaderEpoch
			g.shard.Append(g.store(id, o)...)
			continue
		}
		query := wire.OffsetQuery{
			Topic: id.Topic, Partition: id.Partition, Epoch: p.LeaderEpoch, Kind: wire.IntactEnd, Time: int64(o.asOf),
		}
		byLeader[p.Leader] = append(byLeader[p.Leader], suspectOffset{g, id, o.asOf, query})
	}
	return true
}

// askIntactEnds leaves the offsets that get no response to the next check.
func (s *machine) askIntactEnds(leader wire.NodeID, suspects []suspectOffset) {
	req, resp := new(wire.ListOffsetsRequest), new(wire.ListOffsetsResponse)
	for _, x := range suspects {
		req.Queries = append(req.Queries, x.query)
	}
	s.losses.asking[leader] = true
	s.config.Cluster.Call(leader, req, resp, func(err error) {
		s.Post(func() {
			delete(s.losses.asking, leader)
			if err != nil || len(resp.Results) != len(suspects) {
				return
			}
			for i, r := range resp.Results {
				if r.Code == wire.CodeOK {
					suspects[i].resolve(r.Offset, wire.Offset(r.Time))
				}
			}
		})
	})
}

// resolve moves the offset back to certain if it lies beyond intactEnd. One between the two
// stays: its records have nearly always survived, and its epoch tells the consumer if not.
func (x suspectOffset) resolve(intactEnd, certain wire.Offset) {
	g := x.group
	o, ok := g.offsets[x.id]
	if !ok || o.asOf != x.asOf {
		return
	}
	rewind := Rewind{Group: g.name, ID: x.id, From: o.shareState().Next, To: certain}
	lost := rewind.From > intactEnd
	// Members must load the offset again, and must not commit what they read before. A Kafka
	// client that commits no epochs may also be beyond the loss without knowing it.
	if !g.isShare() && (lost || o.epoch == wire.NoEpoch && !g.isNative()) {
		g.removeMembers("may have read records that were lost")
	}
	o.asOf, o.emptyUntil = x.query.Epoch, 0
	if lost {
		o = o.clipped(certain, g.isShare())
		o.epoch = wire.NoEpoch
	} else {
		o = o.clipped(intactEnd, g.isShare())
	}
	g.shard.Append(g.store(x.id, o)...)
	if lost {
		g.shard.reportRewind(rewind)
	}
}
