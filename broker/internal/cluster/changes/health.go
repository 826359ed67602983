package changes

import (
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/wire"
)

// stuckAfter is for how long polls must have failed, and how recently, for a finding.
const stuckAfter = 30 * time.Second

// outages holds the brokers whose feed failed at the last attempt. It is safe for concurrent use.
type outages struct {
	mu     sync.Mutex
	byNode map[wire.NodeID]outage
}

// An outage has the times of the first and the last failure in a row.
type outage struct{ first, last time.Duration }

func (o *outages) note(node wire.NodeID, failed bool, now time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !failed {
		delete(o.byNode, node)
	}
	for n, old := range o.byNode {
		if now-old.last > stuckAfter {
			delete(o.byNode, n)
		}
	}
	if old, ok := o.byNode[node]; ok {
		o.byNode[node] = outage{old.first, now}
	} else if failed {
		o.byNode[node] = outage{now, now}
	}
}

// Health warns of the brokers in service whose feeds this one cannot follow.
func (f *Feed) Health(r *health.Report) {
	f.outages.mu.Lock()
	defer f.outages.mu.Unlock()
	for _, node := range sources(f.config.Image()) {
		if o := f.outages.byNode[node]; o.last-o.first >= stuckAfter && r.Now.Mono-o.last <= stuckAfter {
			cause := fmt.Sprintf("for %v node %d has not said in time which topics have changed, so idle topics and groups are measured too",
				(o.last - o.first).Round(time.Second), node)
			r.Warning("changes_stuck", cause, "teralog node ls")
		}
	}
}
