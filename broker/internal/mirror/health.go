package mirror

import (
	"cmp"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/health"
	"github.com/teralog/teralog/wire"
)

// stalledAfter is well above the time that a failover in either cluster takes.
const stalledAfter = 30 * time.Second

// A trouble is why a mirror does not copy. The zero value is none.
type trouble struct {
	cause   string
	since   time.Duration // monotonic
	stopped bool          // it no longer retries
}

// updateTrouble leaves what concerns the whole mirror to the controller.
func (r *runner) updateTrouble() trouble {
	t := trouble{since: r.Now().Mono, stopped: r.state == wire.MirrorFailed}
	if r.trouble.cause != "" {
		t.since = r.trouble.since
	}
	if r.Controller() == r.Node {
		t.cause = cmp.Or(r.failure, r.manager.problem)
	}
	for _, p := range r.partitions {
		if t.cause == "" && p.Error != "" && !t.stopped {
			t.cause = fmt.Sprintf("%s/%d: %s", p.Topic, p.ID.Partition, p.Error)
		}
	}
	r.trouble = t
	return t
}

// Health reports the mirrors that have stopped or keep failing.
func (s *Service) Health(r *health.Report) {
	for _, m := range *cmp.Or(s.stats.Load(), new([]stats)) {
		switch t, command := m.trouble, "teralog mirror status "+health.Quote(m.name); {
		case t.cause == "":
		case t.stopped:
			r.Problem("mirror_failed", fmt.Sprintf("mirror %q has stopped: %s", m.name, t.cause), command)
		case r.Now.Mono-t.since > stalledAfter:
			r.Problem("mirror_stalled", fmt.Sprintf("mirror %q has been retrying for over %v: %s", m.name, stalledAfter, t.cause), command)
		}
	}
}
