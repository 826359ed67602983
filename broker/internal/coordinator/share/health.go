package share

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/wire"
)

const (
	stuckAfter = 10 * time.Second
	// fullAfter leaves locks of the default duration time to run out.
	fullAfter = 75 * time.Second
)

// A trouble is a run of failures. The zero value is none.
type trouble struct {
	err   error // the latest
	since time.Duration
}

func (t *trouble) note(err error, now time.Duration) {
	if t.err == nil {
		t.since = now
	}
	t.err = err
}

// pause returns the time until the next attempt, which grows slowly enough for a failover.
func (t *trouble) pause(now time.Duration) time.Duration {
	return min(retryPause+(now-t.since)/16, time.Second)
}

func (t *trouble) lasts(now time.Duration) bool { return t.err != nil && now-t.since >= stuckAfter }

// stats are the totals of a service.
type stats struct {
	tracked, cached                                atomic.Int64
	delivered, redelivered, letters                atomic.Int64
	accepted, released, rejected, renewed, expired atomic.Int64
	skipped                                        atomic.Int64
}

// A countedSize is what a stream has added to the totals.
type countedSize struct{ tracked, cached int }

// count adds what has changed in a loaded stream.
func (t *stats) count(s *stream, group *groupCounter) {
	if n := s.q.Len(); n != s.counted.tracked {
		t.tracked.Add(int64(n - s.counted.tracked))
		s.counted.tracked = n
	}
	if n := s.q.Cache.Bytes(); n != s.counted.cached {
		t.cached.Add(int64(n - s.counted.cached))
		s.counted.cached = n
	}
	if c := s.q.Counts; c != (queue.Counts{}) {
		s.q.Counts = queue.Counts{}
		t.accepted.Add(c.Accepted)
		t.released.Add(c.Released)
		t.rejected.Add(c.Rejected)
		t.renewed.Add(c.Renewed)
		t.expired.Add(c.TimedOut)
		g := group.counts()
		g.accepted.Add(c.Accepted)
		g.released.Add(c.Released)
		g.rejected.Add(c.Rejected)
		g.expired.Add(c.TimedOut)
		g.filtered.Add(c.Filtered)
		if !s.isRedriven() {
			t.skipped.Add(c.Skipped)
		}
	}
}

// A status is what a machine has published at its last tick. Each text is of one partition, or empty.
type status struct {
	stuck, letters, full, fenced, unlisted string
	lettersCode                            wire.Code
	parked, waiting                        int
}

func (m *machine) publish() {
	st, now := new(status), m.now.Mono
	for _, p := range m.partitions.list {
		for _, s := range p.streams {
			switch {
			case s == nil:
				continue
			case s.saves.trouble.lasts(now):
				st.stuck = fmt.Sprintf("cannot load or store its state in %s: %v", m.nameOf(s.id), s.saves.trouble.err)
			case s.reads.trouble.lasts(now):
				st.stuck = fmt.Sprintf("cannot read %s: %v", m.nameOf(s.id), s.reads.trouble.err)
			}
			if s.q != nil {
				st.parked += s.q.Parked()
				st.waiting += s.q.Waits.Len()
				st.fenced = cmp.Or(m.checkFence(s), st.fenced)
			}
		}
		if p.sessions > 0 && p.loaded() && p.fullFrom > 0 && now-p.fullFrom >= fullAfter {
			st.full = m.nameOf(p.id)
		}
	}
	if m.mover.trouble.lasts(now) {
		st.letters, st.lettersCode = m.mover.trouble.err.Error(), wire.CodeOf(m.mover.trouble.err)
	}
	if m.letters.trouble.lasts(now) {
		st.stuck = fmt.Sprintf("cannot follow %s, for which keys wait: %v", wire.DeadLetterTopic(m.group), m.letters.trouble.err)
	}
	if m.listing.trouble.lasts(now) {
		st.unlisted = m.listing.trouble.err.Error()
	}
	m.status.Store(st)
	m.ticker.busy = m.ticker.busy || *st != status{} // the next tick may have to withdraw it
}

// checkFence describes a scan that has long waited for another partition, or returns "".
func (m *machine) checkFence(s *stream) string {
	if !s.q.Growth.AtFence() || s.partition.sessions == 0 {
		s.fence.since = 0
		return ""
	}
	s.fence.since = cmp.Or(s.fence.since, m.now.Mono)
	if m.now.Mono-s.fence.since < fullAfter {
		return ""
	}
	return fmt.Sprintf("%s until it has read partition %d", m.nameOf(s.id), s.fence.behind)
}

// Health reports the groups that this broker cannot serve.
func (s *Service) Health(r *health.Report) {
	for _, m := range s.all() {
		st := m.status.Load()
		if st == nil {
			continue
		}
		why := "teralog group why " + health.Quote(m.group)
		if st.stuck != "" {
			r.Problem("share_group_stuck", fmt.Sprintf("share group %q %s", m.group, st.stuck), why)
		}
		if st.letters != "" {
			r.Blocked(st.lettersCode, "dead_letters_stuck", fmt.Sprintf("the dead letters of share group %q cannot be written: %s", m.group, st.letters), why)
		}
		if st.fenced != "" {
			const format = "share group %q keeps keys in order, so it holds back %s up to where partitions were added"
			r.Warning("share_awaits_partition", fmt.Sprintf(format, m.group, st.fenced), why)
		}
		if st.unlisted != "" {
			const format = "retention does not wait for share group %q, which cannot be added to backlog.queues of %s"
			r.Warning("share_not_retained", fmt.Sprintf(format, m.group, st.unlisted), why)
		}
		if st.full != "" {
			const format = "share group %q has had no new record from %s for over %v, since share.partition.max.record.locks are unfinished"
			r.Warning("share_window_full", fmt.Sprintf(format, m.group, st.full, fullAfter), why)
		}
	}
}

// WriteMetrics writes the totals of all share groups on this broker.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	parked, waiting := 0, 0
	for _, m := range s.all() {
		if st := m.status.Load(); st != nil {
			parked += st.parked
			waiting += st.waiting
		}
	}
	t := &s.stats
	w.Gauge("teralog_share_sessions", "Sessions of share group members on this broker.", float64(s.sessionBudget.Used()))
	w.Gauge("teralog_share_unfinished_records", "Records in the windows of share groups.", float64(t.tracked.Load()))
	w.Gauge("teralog_share_parked_keys", "Stuck keys whose later records share groups pass over.", float64(parked))
	w.Gauge("teralog_share_waiting_keys", "Those that wait behind a dead letter, in strict order.", float64(waiting))
	w.Gauge("teralog_share_cache_bytes", "Memory for batches that share groups are about to get.", float64(t.cached.Load()))
	w.Counter("teralog_share_deliveries_total", "Records handed to members of share groups.", float64(t.delivered.Load()))
	w.Counter("teralog_share_redeliveries_total", "Those that had been handed out before.", float64(t.redelivered.Load()))
	w.Family("teralog_share_acknowledgements_total", metrics.Counter, "Records acknowledged by members of share groups.", "type")
	w.Sample(float64(t.accepted.Load()), "accept")
	w.Sample(float64(t.released.Load()), "release")
	w.Sample(float64(t.rejected.Load()), "reject")
	w.Sample(float64(t.renewed.Load()), "renew")
	w.Counter("teralog_share_lock_timeouts_total", "Records whose locks ran out.", float64(t.expired.Load()))
	w.Counter("teralog_share_dead_letters_total", "Dead letters written for share groups.", float64(t.letters.Load()))
	w.Counter("teralog_share_skipped_offsets_total",
		"Offsets that retention or a trim deleted before a share group had finished them.", float64(t.skipped.Load()))
	s.groups.writeMetrics(w, s.Node.Now().Mono)
}
