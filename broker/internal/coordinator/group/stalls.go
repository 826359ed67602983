package group

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// waitingAfter is longer than the restart of a service.
	waitingAfter = time.Minute
	// silentAfter replaces it for a group that commits without members, as Flink does at its checkpoints.
	silentAfter = 15 * time.Minute
	// failingFrom is the number of deliveries from which a record counts as failing.
	failingFrom = 5
)

// A duty is what a sample says of the records that a group must finish: those of a strict queue, and those
// of topics that name the group in backlog.groups. A mirror's copies do not count, since no service reads them.
type duty struct {
	owed     bool
	all      wire.Lag
	named    wire.Lag                 // in backlog.groups
	topic    string                   // of named, with the oldest record
	lastUsed int64                    // see group
	alone    bool                     // that was a commit without members
	failing  manageapi.SharePartition // with the most deliveries of a record that has no limit on them
}

func (s *sampler) duty(g *group, sample []wire.GroupPartition) duty {
	image := s.shard.config.Image()
	settings := SettingsOf(image, g.name)
	d, strict := duty{lastUsed: g.lastUsed}, g.isShare() && settings.Strict()
	var t *coord.Topic
	var named bool
	for _, p := range sample {
		if t == nil || t.ID != p.ID.Topic {
			t = image.TopicByID(p.ID.Topic)
			named = t != nil && slices.Contains(t.BacklogGroups(), g.name)
		}
		if t == nil || t.Trashed() || t.Config.Mirror >= coord.MirrorTarget || !named && !strict {
			continue
		}
		d.owed, d.all = true, d.all.Add(p.Lag)
		d.alone = d.alone || !g.isShare() && p.CommitTime >= g.lastUsed && p.CommitTime > g.emptyAt
		if named && p.Records > 0 {
			if p.Millis >= d.named.Millis {
				d.topic = t.Name
			}
			d.named = d.named.Add(p.Lag)
		}
	}
	queue, isShare := g.kind.(*shareGroup)
	if d.all.Records == 0 || !isShare || len(g.members) == 0 {
		return d
	}
	if share := settings.Share(); share.MaxDeliveries == 0 {
		for _, p := range queue.summarize(share.MaxRecords) {
			if p.MostDeliveries > d.failing.MostDeliveries {
				d.failing = p
			}
		}
	}
	return d
}

// age returns the age of the oldest record in a lag of the sample.
func (s status) age(lag wire.Lag, now mem.Now) time.Duration {
	rested := now.Mono - cmp.Or(s.restsSince, now.Mono)
	return time.Duration(aged(lag, rested.Milliseconds()).Millis) * time.Millisecond
}

// stopped reports whether records have waited for a named group that nothing runs.
func (s status) stopped(now mem.Now) bool {
	patience := waitingAfter
	if s.duty.alone {
		patience = silentAfter
	}
	return s.MemberCount == 0 && s.age(s.duty.named, now) >= waitingAfter && now.Age(s.duty.lastUsed) >= patience.Milliseconds()
}

// reportStalls gives only warnings: the brokers work, and a problem would stop a rolling restart.
func (s status) reportStalls(r *health.Report) {
	if !s.duty.owed {
		return
	}
	why := "teralog group why " + health.Quote(s.Name)
	if s.stopped(r.Now) {
		const format = "group %q has no members, while %d records wait for it, the oldest in %s for %v"
		r.Warning("group_stopped", fmt.Sprintf(format, s.Name, s.duty.named.Records, s.duty.topic, s.age(s.duty.named, r.Now).Round(time.Second)), why)
	}
	if p := s.duty.failing; p.MostDeliveries >= failingFrom && s.age(s.duty.all, r.Now) >= waitingAfter {
		const format = "share group %q has delivered offset %d of %s/%d %d times, and retries it without limit"
		r.Warning("share_record_failing", fmt.Sprintf(format, s.Name, p.MostDelivered, p.Topic, p.Partition, p.MostDeliveries), why)
	}
}

func writeStalls(w *metrics.Writer, groups []status, now mem.Now) {
	w.Family("teralog_group_stopped", metrics.Gauge, "1 while records wait for a group in backlog.groups that has no members.", "group")
	for _, g := range groups {
		if g.duty.owed {
			w.Sample(metrics.Bool(g.stopped(now)), g.Name)
		}
	}
	w.Family("teralog_group_oldest_unfinished_seconds", metrics.Gauge, "Age of the oldest unfinished record of a strict queue or a group in backlog.groups, not counting mirror copies.", "group")
	for _, g := range groups {
		if g.duty.owed {
			w.Sample(g.age(g.duty.all, now).Seconds(), g.Name)
		}
	}
}
