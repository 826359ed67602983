package backlog

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/storage"
)

const (
	silenceWarning = 15 * time.Second // longer than a coordinator's failover
	diskWarning    = 72 * time.Hour   // longer than a weekend
)

func (s *Service) statuses() (all []*status) {
	for _, w := range s.all() {
		if st := w.status.Load(); st != nil {
			all = append(all, st)
		}
	}
	return all
}

// A forecast says when growing backlogs and holds will fill a directory.
type forecast struct {
	dir     *storage.Dir
	rate    float64 // bytes per second
	seconds float64
	limited bool    // backlog.bytes will stop the producers first
	cause   *status // the topic that grows fastest
}

func (s *Service) forecasts(statuses []*status) (all []forecast) {
	for _, dir := range s.Node.Dirs().Open() {
		f := forecast{dir: dir}
		var fastest, allowed float64
		for _, st := range statuses {
			for _, d := range st.dirs {
				if d.dir != dir || d.rate == 0 {
					continue
				}
				f.rate += d.rate
				if d.rate > fastest {
					fastest, f.cause = d.rate, st
				}
				allowed += float64(st.allowance())
			}
		}
		if f.rate == 0 {
			continue
		}
		if headroom, known := s.Data.Admission.DiskHeadroom(dir); known {
			f.seconds, f.limited = float64(headroom)/f.rate, allowed < float64(headroom)
			all = append(all, f)
		}
	}
	return all
}

func (f forecast) String() string {
	left := fmt.Sprintf("%.0f days", f.seconds/(24*60*60))
	if f.seconds < diskWarning.Seconds() {
		left = (time.Duration(f.seconds) * time.Second).String()
	}
	return fmt.Sprintf("at %s/s, the disk of %s is full in %s", size(int64(f.rate)), f.dir.Path(), left)
}

// size rounds to at least two digits.
func size(bytes int64) string {
	unit := int64(1)
	for bytes/unit >= 10<<10 {
		unit <<= 10
	}
	return units.FormatSize(bytes / unit * unit)
}

func describeCommand(g groupStatus) string { return "teralog group describe " + health.Quote(g.name) }

// Health reports the groups that are missing or behind, and the disks that they will fill. All are
// warnings: the brokers work as configured, and a problem would stop a rolling restart.
func (s *Service) Health(r *health.Report) {
	s.Waits.health(r)
	statuses := s.statuses()
	forecasts := s.forecasts(statuses)
	for _, f := range forecasts {
		switch name := f.cause.topic.Name; {
		case f.limited || f.seconds >= diskWarning.Seconds():
		case heldLocally(f.cause.topic):
			cause := fmt.Sprintf("%s is on hold and growing; %v; add space, or tier the topic with a local retention", name, f)
			r.Warning("hold_disk", cause, "teralog topic describe "+health.Quote(name))
		default:
			g := f.cause.slowest()
			cause := fmt.Sprintf("the backlog of group %q in %s is %s and growing; %v", g.name, name, size(g.bytes), f)
			r.Warning("backlog_disk", cause, describeCommand(g))
		}
	}
	for _, st := range statuses {
		outlook := ""
		if i := slices.IndexFunc(forecasts, func(f forecast) bool { return f.cause == st && !f.limited }); i >= 0 {
			outlook = "; " + forecasts[i].String()
		}
		for _, g := range st.groups {
			if g.err != nil && r.Now.Mono-g.heardAt > silenceWarning && st.awaits(g) {
				warnOfSilence(r, st.topic, g)
			}
			if g.held > 0 {
				cause := fmt.Sprintf("%s keeps at least %s beyond its retention for group %q", st.topic.Name, size(g.held), g.name)
				if !g.named {
					cause += ", a strict queue, until space runs out; name it in backlog.groups to refuse writes instead"
				}
				r.Warning("backlog_retained", cause+outlook, describeCommand(g))
			}
			if g.heard && g.named && st.reporter() == r.Node {
				checkGroup(r, st.topic, g)
			}
		}
	}
}

func warnOfSilence(r *health.Report, t *coord.Topic, g groupStatus) {
	cause := fmt.Sprintf("the offsets of group %q are unavailable, so %s deletes nothing: %v", g.name, t.Name, g.err)
	r.Warning("backlog_unknown", cause, describeCommand(g))
}

func checkGroup(r *health.Report, t *coord.Topic, g groupStatus) {
	if !g.reads {
		fault := "does not exist"
		if g.exists {
			fault = "does not read it"
		}
		cause := fmt.Sprintf("%s keeps all its records for group %q, which %s; start the group or correct backlog.groups", t.Name, g.name, fault)
		r.Warning("backlog_group", cause, "teralog topic describe "+health.Quote(t.Name))
	}
	limit := t.Config.BacklogBytes
	cause := fmt.Sprintf("group %q is %s behind in %s, which has backlog.bytes=%s", g.name, size(g.bytes), t.Name, units.FormatSize(limit))
	switch {
	case limit == 0 || t.Config.Mirror == coord.MirrorTarget:
	case g.bytes >= limit:
		r.Warning("backlog_full", cause+"; its producers are refused", describeCommand(g))
	case g.bytes >= limit/2:
		r.Warning("backlog_high", cause+"; fast producers are slowed", describeCommand(g))
	}
}

// WriteMetrics writes the service's metrics.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	s.Waits.writeMetrics(w)
	statuses := s.statuses()
	w.Family("teralog_backlog_disk_full_seconds", metrics.Gauge, "Time until the growing backlogs of backlog.groups and the topics on hold take a directory to disk-refuse.", "dir")
	for _, f := range s.forecasts(statuses) {
		if !f.limited {
			w.Sample(f.seconds, f.dir.Path())
		}
	}
	w.Family("teralog_backlog_refused_total", metrics.Counter, "Batches told to wait by backlog.bytes: slowed near the limit, or full at it.", "topic", "reason")
	for _, st := range statuses {
		if t := s.watcher(st.topic.ID); t != nil && st.topic.Config.BacklogGroups != "" {
			t.mu.Lock()
			slowed, refused := t.slowed, t.refused
			t.mu.Unlock()
			w.Sample(float64(slowed), st.topic.Name, "slowed")
			w.Sample(float64(refused), st.topic.Name, "full")
		}
	}
	w.Family("teralog_hold_bytes", metrics.Gauge, "Bytes of a topic on hold on this broker's disks.", "topic")
	for _, st := range statuses {
		if st.topic.Config.Held() {
			var bytes int64
			for _, d := range st.dirs {
				bytes += d.bytes
			}
			w.Sample(float64(bytes), st.topic.Name)
		}
	}
	statuses = slices.DeleteFunc(statuses, func(st *status) bool { return st.reporter() != s.Node.ID() })
	w.Family("teralog_backlog_bytes", metrics.Gauge, "Bytes of a topic that one of its backlog.groups has not committed. One broker reports each topic.", "topic", "group")
	for _, st := range statuses {
		for _, g := range st.groups {
			if g.heard && g.named {
				w.Sample(float64(g.bytes), st.topic.Name, g.name)
			}
		}
	}
	w.Family("teralog_backlog_standby", metrics.Gauge, "1 if a topic with backlog.bytes is a mirror's copy, which has no producers to refuse.", "topic")
	for _, st := range statuses {
		if c := &st.topic.Config; c.BacklogBytes > 0 {
			w.Sample(metrics.Bool(c.Mirror == coord.MirrorTarget), st.topic.Name)
		}
	}
	w.Family("teralog_backlog_limit_bytes", metrics.Gauge, "The setting backlog.bytes of a topic.", "topic")
	for _, st := range statuses {
		if limit := st.topic.Config.BacklogBytes; limit > 0 {
			w.Sample(float64(limit), st.topic.Name)
		}
	}
}
