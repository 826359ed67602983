package group

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// forkTimeout is short because the stored offsets are a valid response too.
const forkTimeout = time.Second

// PassForks changes each of a group's fetched offsets that points at a fork to the offset after it, for
// tools that subtract it from the log end. It stores nothing. An offset stays if its leader does not respond.
func (c *Coordinator) PassForks(name string, offsets []wire.FetchedOffset, done func(error)) {
	c.inShard(name, done, func(s *machine) error {
		if len(s.queries) >= maxLagQueries {
			done(nil)
			return nil
		}
		byLeader := map[wire.NodeID][]*wire.FetchedOffset{}
		for i, o := range offsets {
			if p := s.partitionState(o.ID); p != nil && p.Leader != wire.NoNode && o.Offset >= 0 {
				byLeader[p.Leader] = append(byLeader[p.Leader], &offsets[i])
			}
		}
		q := s.beginQuery(len(byLeader), forkTimeout, done)
		for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
			s.askForks(q, leader, byLeader[leader])
		}
		return nil
	})
}

func (s *machine) askForks(q *lagQuery, leader wire.NodeID, offsets []*wire.FetchedOffset) {
	req, resp := new(wire.ListOffsetsRequest), new(wire.ListOffsetsResponse)
	for _, o := range offsets[:min(len(offsets), wire.MaxCount)] {
		req.Queries = append(req.Queries, wire.OffsetQuery{
			Topic: o.ID.Topic, Partition: o.ID.Partition, Epoch: wire.NoEpoch, Kind: wire.PastFork, Time: int64(o.Offset),
		})
	}
	s.callFor(q, leader, req, resp, func(err error) {
		if err != nil || len(resp.Results) != len(req.Queries) {
			return
		}
		for i, r := range resp.Results {
			if o := offsets[i]; r.Code == wire.CodeOK && r.Offset > o.Offset {
				// With the epoch of the record before the fork, the offset would look truncated.
				o.Offset, o.Epoch = r.Offset, wire.Epoch(r.Time)
			}
		}
	})
}

// followLogStarts takes a lag sample. It moves an offset to the log start if only forks, markers
// and empty batches were deleted in between. Its consumer has missed nothing, but would be
// told to reset, which can skip newer records.
func (g *group) followLogStarts(sample []wire.GroupPartition) {
	for _, p := range sample {
		o, ok := g.offsets[p.ID]
		switch {
		case !ok || o.next != p.Offset || o.next < 0 || p.Code != wire.CodeOK:
		case g.suspect(p.ID) || len(g.pending[p.ID]) > 0 || g.isShare():
		case o.next >= p.Start && p.Records == 0:
			if p.Stable > max(o.next, o.emptyUntil) {
				g.shard.noteProgress(p.ID.Topic)
			}
			o.emptyUntil = p.Stable
			g.offsets[p.ID] = o
		case o.next < p.Start && p.Start <= o.emptyUntil:
			o.next, o.epoch = p.Start, wire.NoEpoch
			g.shard.Append(g.store(p.ID, o)...)
		}
	}
}
