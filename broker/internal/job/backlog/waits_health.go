package backlog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
)

// A holdUp is a reason why partitions of one topic that this broker leads keep what has expired.
type holdUp struct {
	topic *coord.Topic
	what  string // "records" or "tombstones"
	group string // the slowest; "": the coordinators do not respond
}

type holdUpCount struct {
	holdUp
	partitions int
	err        error // of one of them, without a group
}

// holdUps leaves out the groups for which a watcher reports.
func (w *Waits) holdUps(now time.Duration) (all []holdUpCount) {
	var waits []*wait
	w.mu.Lock()
	for _, topic := range w.byTopic {
		for _, x := range topic {
			if x.group != "" || x.err != nil && now-x.failingSince > silenceWarning {
				waits = append(waits, new(*x))
			}
		}
	}
	w.mu.Unlock()
	slices.SortFunc(waits, compareWaits)

	image, index := w.Node.Image(), map[holdUp]int{}
	for _, x := range waits {
		t := image.TopicByID(x.replica.ID().Topic)
		if !w.applies(x, x.to, t) || !x.replica.View().Leading {
			continue
		}
		h, awaited := holdUp{t, "records", x.group}, t.AwaitedGroups()
		if x.expiry == tombstones {
			h.what, awaited = "tombstones", t.BacklogGroups()
		}
		if x.err != nil && now-x.failingSince > silenceWarning {
			h.group = ""
		}
		if slices.Contains(awaited, h.group) {
			continue
		}
		if _, known := index[h]; !known {
			index[h] = len(all)
			all = append(all, holdUpCount{holdUp: h})
		}
		c := &all[index[h]]
		c.partitions, c.err = c.partitions+1, cmp.Or(c.err, x.err)
	}
	return all
}

func (w *Waits) health(r *health.Report) {
	for _, h := range w.holdUps(r.Now.Mono) {
		c := &h.topic.Config
		limit := c.RetentionAge + c.RetentionGrace()
		if h.what == "tombstones" {
			limit = c.TombstoneRetention + c.TombstoneGrace()
		}
		keeps := fmt.Sprintf("%s keeps expired %s in %d of its partitions", h.topic.Name, h.what, h.partitions)
		if h.group == "" {
			r.Warning("backlog_unknown", fmt.Sprintf("%s, since the offsets of groups are unavailable: %v", keeps, h.err), "teralog partition ls --unhealthy")
			continue
		}
		cause := fmt.Sprintf("%s for group %q; they are deleted unread at an age of %s, or once a disk reaches disk-warn", keeps, h.group, units.FormatDuration(limit))
		r.Warning("backlog_retained", cause, "teralog group why "+health.Quote(h.group))
	}
}

func (w *Waits) writeMetrics(m *metrics.Writer) {
	m.Family("teralog_retention_waiting_partitions", metrics.Gauge,
		"Partitions led here that keep records or tombstones beyond a built-in period, by their slowest group. That is empty while the offsets are unavailable.",
		"topic", "group", "kept")
	for _, h := range w.holdUps(w.Node.Now().Mono) {
		m.Sample(float64(h.partitions), h.topic.Name, h.group, h.what)
	}
}
