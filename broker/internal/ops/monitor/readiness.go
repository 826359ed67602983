package monitor

import (
	"fmt"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
)

// Readiness reports whether a broker should get clients, and what is wrong with it. It
// stays ready while only some of its partitions or directories are offline.
func Readiness(n *node.Node, limits *admission.Controller) health.Readiness {
	s := metrics.Summarize(n.Set().Partitions(), n.Now())
	r := health.Readiness{Reasons: []string{}}
	add := func(format string, args ...any) { r.Reasons = append(r.Reasons, fmt.Sprintf(format, args...)) }
	state := n.State()
	switch state {
	case node.Starting:
		add(health.Starting)
	case node.Stopping:
		add("the broker is stopping")
	}
	leaderless := n.Leaderless()
	if leaderless {
		add("no controller is elected")
	}
	for _, d := range n.Dirs().Status() {
		if d.Err != nil {
			add("data directory %s is offline: %v", d.Path, d.Err)
			continue
		}
		if n.Set().Slow(d.Open) {
			add("data directory %s is slow: a flush takes longer than flush-slow", d.Path)
		}
		if level := limits.DiskLevel(d.Open); level > admission.Normal {
			add("data directory %s has reached %v", d.Path, level)
		}
	}
	if s.DamagedRanges > 0 {
		add("%d ranges of records are damaged on disk; /recovery lists them", s.DamagedRanges)
	}
	expected := n.Assigned()
	if offline := expected - s.InService; offline > 0 {
		add("%d of %d partitions are out of service", offline, expected)
	}
	r.Ready = state == node.Serving && !leaderless && (expected == 0 || s.InService > 0)
	return r
}
