package mirror

import (
	"cmp"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/job/mirror/access"
	"github.com/teralog/teralog/broker/internal/job/mirror/export"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
)

// A trouble is why a mirror does not copy everything. The zero value is none.
type trouble struct {
	failure   string        // of a topic that is no longer retried
	cause     string        // of retries
	since     time.Duration // of cause; monotonic
	overtaken string        // a gap that has not been accepted
	leftOut   string        // one of the reconciler's unreadable topics
}

// updateTrouble leaves what concerns the whole mirror to the controller.
func (r *mirror) updateTrouble(f fetch.Figures) trouble {
	t := trouble{since: r.Now().Mono}
	if r.trouble.cause != "" {
		t.since = r.trouble.since
	}
	switch {
	case r.Controller() != r.Node:
	case r.HasFailed():
		t.failure, t.cause = r.Failure, r.reconciler.Problem
	default:
		t.cause = cmp.Or(r.Failure, r.reconciler.Problem)
	}
	if r.Controller() == r.Node {
		t.overtaken, t.leftOut = f.Gap, r.reconciler.LeftOut()
	}
	t.cause = cmp.Or(t.cause, f.Problem)
	r.trouble = t
	return t
}

// hasTrouble passes over what ends by itself, as when a new leader waits for its replicas.
func (r *mirror) hasTrouble() bool {
	return r.trouble.cause != "" && (r.Now().Mono-r.trouble.since >= 2*host.RetryDelay || r.fetcher.Figures().Fatal)
}

// Health reports the mirrors that have stopped or keep failing.
func (s *Service) Health(r *health.Report) {
	s.checkpointers.Store.Health(r)
	if s.Controller() == s.Node {
		access.Health(r, s.Host)
		meta.DoubtHealth(r, s.Image())
	}
	for _, m := range *cmp.Or(s.stats.Load(), new([]stats)) {
		t, command := m.trouble, "teralog mirror status "+health.Quote(m.name)
		if t.failure != "" {
			r.Problem("mirror_failed", fmt.Sprintf("mirror %q has stopped copying %s", m.name, t.failure), command)
		}
		if t.leftOut != "" {
			r.Warning("mirror_incomplete", fmt.Sprintf("mirror %q leaves out retries or dead letters, such as %s: in the source, its user needs read on them, or on their group and on the group's topics", m.name, t.leftOut), command)
		}
		if m.cutTrouble != "" && (t.cause == "" || m.cutHeld) { // else the whole copy has stopped too
			r.Warning("mirror_cut", fmt.Sprintf("mirror %q %s", m.name, m.cutTrouble), command)
		}
		if t.overtaken != "" {
			r.Problem("mirror_overtaken", fmt.Sprintf("mirror %q has a gap in %s", m.name, t.overtaken), command)
		}
		if t.cause != "" && r.Now.Mono-t.since > host.StalledAfter {
			r.Problem("mirror_stalled", fmt.Sprintf("mirror %q has been retrying for over %v: %s", m.name, host.StalledAfter, t.cause), command)
		}
	}
}

// CheckLimits warns if the mirrors into the cluster, or out of one of its topics, are near their limits.
func CheckLimits(r *health.Report, image *coord.Image) {
	health.Limit{Unit: "mirrors", Max: meta.MaxMirrors, Command: "teralog mirror ls"}.CheckTable(r, image, meta.MirrorsTable)
	holds := map[string]int{}
	for item := range image.Items(meta.HoldsTable, "") {
		id, _ := meta.SplitKey(item.Key)
		if t := image.TopicByID(id); t != nil {
			holds[t.Name]++
		}
	}
	for topic, n := range holds {
		health.Limit{Unit: "mirrors", Max: export.MaxHolds, Command: "teralog mirror ls"}.Check(r, "topic "+topic, n)
	}
}
