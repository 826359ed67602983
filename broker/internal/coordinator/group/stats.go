package group

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// stats is what the machines publish, so that a scrape never waits for them.
type stats struct {
	rebalances, timeouts, commits        atomic.Int64
	releaseTimeouts, fenced, conversions atomic.Int64
	rebalanceTime                        mem.Latency
	blocked                              syncmap.Map // *machine to the result of its checkBlocked
	usage                                health.ShardUsage

	now func() mem.Now

	mu      sync.Mutex
	groups  map[string]status
	waiting map[string]waitingKeys // of the groups that have any
}

// A status is the latest sample of a group.
type status struct {
	wire.GroupSummary
	topics      []topicLag
	duty        duty
	retries     int64 // waiting
	retried     uint64
	restsSince  time.Duration // 0 while it is sampled
	deadLetters int64
	unmeasured  int // partitions whose leader did not respond
	overtaken   int // partitions whose committed offset is below the log start
}

type topicLag struct {
	name string
	wire.Lag
	worst        int32 // the partition with the most records of lag
	worstRecords int64
}

func (s *stats) set(group wire.GroupSummary, retried uint64, d duty, partitions, deadLetters []wire.GroupPartition) {
	st := status{GroupSummary: group, retried: retried, duty: d}
	for _, p := range deadLetters {
		st.deadLetters += p.Records
	}
	for i, p := range partitions {
		if wire.IsRetryTopic(p.Topic) {
			st.retries += p.Records
		}
		if i == 0 || p.Topic != partitions[i-1].Topic {
			st.topics = append(st.topics, topicLag{name: p.Topic, worst: p.ID.Partition})
		}
		last := &st.topics[len(st.topics)-1]
		last.Lag = last.Add(p.Lag)
		if p.Records > last.worstRecords {
			last.worst, last.worstRecords = p.ID.Partition, p.Records
		}
		if p.Code != wire.CodeOK {
			st.unmeasured++
		} else if p.Offset >= 0 && p.Offset < p.Start {
			st.overtaken++
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.groups[group.Name] = st
}

// isStandby reports whether the group has no members, and offsets only in a mirror's copies. Its
// lag and dead letters are then those of the source, as of the last copy of its offsets.
func (s status) isStandby(image *coord.Image) bool {
	isOwn := func(l topicLag) bool {
		t := image.Topic(l.name)
		return t == nil || t.Config.Mirror != coord.MirrorTarget
	}
	return s.MemberCount == 0 && len(s.topics) > 0 && !slices.ContainsFunc(s.topics, isOwn)
}

// rest makes the group's lag age until its next sample.
func (s *stats) rest(group string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st, ok := s.groups[group]; ok {
		st.restsSince = s.now().Mono
		s.groups[group] = st
	}
}

func (s *stats) remove(group string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.groups, group)
	delete(s.waiting, group)
}

func (s *stats) setWaiting(group string, w waitingKeys) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case w.keys == 0:
		delete(s.waiting, group)
	case s.waiting == nil:
		s.waiting = map[string]waitingKeys{group: w}
	default:
		s.waiting[group] = w
	}
}

func (s *stats) reportWaiting(r *health.Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range slices.Sorted(maps.Keys(s.waiting)) {
		s.waiting[group].report(r, group)
	}
	for _, g := range s.groups {
		g.reportStalls(r)
	}
}

func (s *stats) sampled() []status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sortedValues(s.groups)
}

// CountRetries takes a member's total of handler retries. Its first report after
// a failover only sets the baseline.
func (c *Coordinator) CountRetries(who wire.GroupMember, total uint64) {
	asMember(c, who, func(error) {}, func(g *nativeGroup, m *nativeMember) error {
		if total > m.retries && !m.inherited {
			g.retries += total - m.retries
			g.shard.sampler.wake(g.group)
		}
		m.retries, m.inherited = max(m.retries, total), false
		return nil
	})
}

// WriteMetrics writes the metrics of the groups coordinated here.
func (c *Coordinator) WriteMetrics(w *metrics.Writer) {
	s, groups := &c.stats, c.stats.sampled()
	w.Gauge("teralog_groups", "Consumer groups coordinated by this broker.", float64(len(groups)))
	w.Counter("teralog_group_commits_total", "Partition offsets committed.", float64(s.commits.Load()))
	w.Counter("teralog_group_heartbeat_timeouts_total", "Members removed because their session expired.", float64(s.timeouts.Load()))
	w.Counter("teralog_group_release_timeouts_total", "Members removed because they did not release partitions in time.", float64(s.releaseTimeouts.Load()))
	w.Counter("teralog_group_fenced_heartbeats_total", "Heartbeats of Kafka's consumer protocol refused for their member epoch.", float64(s.fenced.Load()))
	w.Counter("teralog_group_protocol_changes_total", "Changes of a live group between Kafka's classic and consumer protocols.", float64(s.conversions.Load()))
	w.Counter("teralog_group_rebalances_total", "Rebalances finished.", float64(s.rebalances.Load()))
	w.Family("teralog_group_rebalance_seconds", metrics.Histogram, "Time from a change in a group until it is stable.")
	w.Histogram(&s.rebalanceTime)

	byGroup := func(name, help string, value func(status) float64) {
		w.Family(name, metrics.Gauge, help, "group")
		for _, g := range groups {
			w.Sample(value(g), g.Name)
		}
	}
	byGroup("teralog_group_members", "Members of the group.", func(g status) float64 { return float64(g.MemberCount) })
	byGroup("teralog_group_rebalancing", "1 while the group rebalances.", func(g status) float64 {
		return metrics.Bool(g.State != wire.GroupStable && g.State != wire.GroupEmpty)
	})
	byGroup("teralog_group_unmeasured_partitions", "Partitions missing from the group's lag.", func(g status) float64 { return float64(g.unmeasured) })
	byGroup("teralog_group_overtaken_partitions", "Partitions that deleted records before the group consumed them.", func(g status) float64 { return float64(g.overtaken) })
	byGroup("teralog_group_retry_records", "Records that wait in the group's retry topics.", func(g status) float64 { return float64(g.retries) })
	byGroup("teralog_group_dead_letters", "Records that wait in the group's dead-letter topic.", func(g status) float64 { return float64(g.deadLetters) })
	byGroup("teralog_group_standby", "1 if the group has no members, and offsets only in a mirror's copies.", func(g status) float64 {
		return metrics.Bool(g.isStandby(c.config.Image()))
	})
	w.Family("teralog_group_retries_total", metrics.Counter, "Repeated attempts of the group's handlers, in every retry mode.", "group")
	for _, g := range groups {
		w.Sample(float64(g.retried), g.Name)
	}

	writeStalls(w, groups, s.now())
	w.Family("teralog_share_backlog_records", metrics.Gauge, "Records that a share group has not finished, inside and beyond its windows.", "group")
	for _, g := range groups {
		if g.ProtocolType == kafkagroup.ShareType {
			var records int64
			for _, t := range g.topics {
				records += t.Records
			}
			w.Sample(float64(records), g.Name)
		}
	}

	now := s.now().Mono
	byTopic := func(name, help string, value func(topicLag) float64) {
		w.Family(name, metrics.Gauge, help, "group", "topic")
		for _, g := range groups {
			for _, t := range g.topics {
				t.Lag = aged(t.Lag, (now - cmp.Or(g.restsSince, now)).Milliseconds())
				w.Sample(value(t), g.Name, t.name)
			}
		}
	}
	byTopic("teralog_group_lag_records", "Records after the committed offsets.", func(l topicLag) float64 { return float64(l.Records) })
	byTopic("teralog_group_lag_bytes", "Stored bytes after the committed offsets.", func(l topicLag) float64 { return float64(l.Bytes) })
	byTopic("teralog_group_lag_seconds", "Age of the oldest unconsumed record.", func(l topicLag) float64 { return float64(l.Millis) / 1000 })
	byTopic("teralog_group_max_lag_records", "Records after the committed offset in the partition that has the most.", func(l topicLag) float64 { return float64(l.worstRecords) })
	byTopic("teralog_group_max_lag_partition", "The number of the partition with the most records of lag.", func(l topicLag) float64 { return float64(l.worst) })
}
