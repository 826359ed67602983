package group

import (
	"cmp"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// Details returns a group's own settings, and for a share group the partitions whose stored
// state lists unfinished records.
func (c *Coordinator) Details(req manageapi.DetailsRequest, done func(*manageapi.Details, error)) {
	c.inGroup(req.Group, failure(done), func(g *group) error {
		settings, d := SettingsOf(c.config.Image(), req.Group), new(manageapi.Details)
		d.Settings = slices.DeleteFunc(settings.Report(), func(s manageapi.GroupSetting) bool { return !s.Own })
		if g, ok := g.kind.(*shareGroup); ok {
			share := settings.Share()
			d.ReadCommitted, d.Shares = share.ReadCommitted, g.summarize(share.MaxRecords)
			d.Waiting = pageOfKeys(g.listWaitingKeys(), req)
		}
		g.shard.Commit(result(done, d))
		return nil
	})
}

// states decodes the group's states, and returns their partitions in order.
func (g *shareGroup) states() ([]wire.PartitionID, map[wire.PartitionID]*state.State) {
	image, states := g.shard.config.Image(), map[wire.PartitionID]*state.State{}
	ids := slices.DeleteFunc(sortedIDs(g.storedPartitions(false)), func(id wire.PartitionID) bool { return inTrash(image, id.Topic) })
	for _, id := range ids {
		states[id] = new(g.offsets[id].shareState())
	}
	return ids, states
}

// inTrash reports whether a topic is deleted, but its offsets are kept for an undelete. Nothing waits for its records.
func inTrash(image *coord.Image, id wire.TopicID) bool {
	t := image.TopicByID(id)
	return t != nil && t.Trashed()
}

func (g *shareGroup) summarize(maxRecords int) (all []manageapi.SharePartition) {
	ids, states := g.states()
	for moved := range movedKeys(states) {
		moved.Waiting = true
	}
	for _, id := range ids {
		st, awaits := states[id], awaitsOlder(id, states)
		if st.Start() < st.Next || len(st.Parked) > 0 || awaits {
			p := summarizeShare(st, maxRecords, g.shard.Now().Wall)
			p.AwaitsOlder = awaits
			p.Topic, p.Partition = g.shard.config.Cluster.TopicByID(id.Topic).Name, id.Partition
			all = append(all, p)
		}
	}
	slices.SortStableFunc(all, func(a, b manageapi.SharePartition) int { return cmp.Compare(a.Topic, b.Topic) })
	return all
}

// summarizeShare takes the time in milliseconds since the Unix epoch. A back-off stays in the
// stored state until the record's next delivery, so one that has run out does not count.
func summarizeShare(st *state.State, maxRecords int, now int64) manageapi.SharePartition {
	p := manageapi.SharePartition{MostDelivered: -1}
	listed, elapsed := 0, max(now-st.SavedAt, 0)
	for _, r := range st.Runs {
		n := int64(r.Length)
		listed += int(n)
		switch {
		case r.Kind.Dead():
			p.DeadLettering += n
			continue
		case r.Kind == state.Locked:
			p.Locked += n
		case r.Kind == state.BackingOff && r.WaitMillis > elapsed:
			p.BackingOff += n
			p.BackoffMillis = min(cmp.Or(p.BackoffMillis, math.MaxInt64), r.WaitMillis-elapsed)
		}
		if r.Deliveries > p.MostDeliveries {
			p.MostDeliveries, p.MostDelivered = r.Deliveries, r.First
		}
	}
	first := st.Next // that waits for no letter
	if len(st.Runs) > 0 {
		first = st.Runs[0].First
	}
	for _, key := range st.Parked {
		if !key.Waiting {
			first = min(first, key.From)
		}
		switch wait := key.Due - st.Clock - elapsed; {
		case key.Waiting:
			p.WaitingKeys++
			p.Waiting += key.Records
			continue
		case key.Deliveries > 0 && wait > 0:
			key.Records--
			p.BackingOff++
			p.BackoffMillis = min(cmp.Or(p.BackoffMillis, math.MaxInt64), wait)
		}
		if key.Records > 0 {
			p.ParkedKeys++
			p.Parked += key.Records
		}
		if key.Deliveries > p.MostDeliveries {
			p.MostDeliveries, p.MostDelivered = key.Deliveries, key.From
		}
	}
	if p.Waiting > 0 {
		p.WaitingUntil = first
	}
	p.WaitingFull = p.WaitingKeys >= state.MaxExtendedParked
	p.WindowFull = listed >= min(maxRecords, state.MaxExtendedParked-len(st.Parked))
	return p
}
