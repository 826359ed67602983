package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// throttleReview is the time over which a throttleWatch measures.
const throttleReview = 10 * time.Second

// A throttleWatch is an operator who waits for moves and refills. One cannot finish under a throttle below its
// partition's write rate. Health must then say so, and the operator lifts the throttle. A move that
// is stuck for another reason gets no help.
type throttleWatch struct {
	c       *cluster
	since   time.Duration
	sizes   map[replicaID]int64 // of the leaders of partitions that are being copied; nil between two measurements
	written int64               // bytes by which those have grown
}

// observe must be called often, since compaction hides what was written meanwhile.
func (w *throttleWatch) observe() {
	c := w.c
	if w.sizes == nil {
		*w = throttleWatch{c: c, since: c.Now.Mono, sizes: map[replicaID]int64{}}
	}
	for id, p := range c.partitions {
		if len(p.ISR) == len(p.Replicas) || p.Leader == wire.NoNode {
			continue
		}
		if v := c.node(p.Leader).view(id); v != nil && v.Log != nil {
			leader := replicaID{id, p.Leader}
			if before, known := w.sizes[leader]; known {
				w.written += max(v.Log.Bytes()-before, 0)
			}
			w.sizes[leader] = v.Log.Bytes()
		}
	}
	if c.Now.Mono-w.since >= throttleReview {
		w.sizes = nil
		if w.written > 0 {
			w.review(w.written / int64(throttleReview.Seconds()))
		}
	}
}

// review lifts a throttle below writeRate, in bytes per second, if health reports a stuck copy.
func (w *throttleWatch) review(writeRate int64) {
	c, client := w.c, w.c.newClient()
	var described wire.DescribeClusterResponse
	var health wire.HealthResponse
	client.insist(new(wire.DescribeClusterRequest), &described, func(error) {
		c.Note("throttle and write rate", described.Throttle, writeRate)
		if described.Throttle == 0 || described.Throttle > writeRate {
			return
		}
		client.insist(new(wire.HealthRequest), &health, func(error) {
			if slices.ContainsFunc(health.Findings, func(f wire.Finding) bool { return f.Kind == "copy_stuck" }) {
				c.Note("throttle lifted")
				client.insist(&wire.AlterClusterRequest{Request: c.newID(), Action: wire.ClusterSetThrottle}, new(wire.AlterClusterResponse), c.expect)
			}
		})
	})
}
