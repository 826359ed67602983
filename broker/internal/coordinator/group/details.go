package group

import (
	"cmp"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/api/manageapi"
)

// Details returns a group's own settings, and for a share group the partitions whose stored
// state lists unfinished records.
func (c *Coordinator) Details(name string, done func(*manageapi.Details, error)) {
	c.inGroup(name, failure(done), func(g *group) error {
		settings, d := SettingsOf(c.config.Image(), name), new(manageapi.Details)
		d.Settings = slices.DeleteFunc(settings.Report(), func(s manageapi.GroupSetting) bool { return !s.Own })
		if g.isShare() {
			share := settings.Share()
			d.ReadCommitted, d.Shares = share.ReadCommitted, shares{g}.summarize(share.MaxRecords)
		}
		g.shard.Commit(result(done, d))
		return nil
	})
}

func (sh shares) summarize(maxRecords int) (all []manageapi.SharePartition) {
	g := sh.g
	for _, id := range sortedIDs(g.storedPartitions(false)) {
		if st := g.offsets[id].shareState(); st.Start() < st.Next {
			p := summarizeShare(&st, maxRecords, g.shard.Now().Wall)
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
	p := manageapi.SharePartition{ParkedKeys: int64(len(st.Parked)), MostDelivered: -1}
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
	for _, key := range st.Parked {
		p.Parked += key.Records
	}
	p.WindowFull = listed >= min(maxRecords, state.MaxExtendedParked-len(st.Parked))
	return p
}
