package clustersim

import (
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

const (
	tenantLimit      = 96 << 10
	tenantPartitions = 3
	tenantReplicas   = 3
)

// tenants floods a topic whose tenant has a quota of stored bytes. The faults begin before or after
// it is full. The quota must hold, and once it is removed every batch must be stored once.
type tenants struct {
	c         *cluster
	producers []*producer // by partition
}

func runTenants(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	w := &tenants{c: c}
	return c.play(func() {
		c.workloads = []workload{w}
		c.found(3+2*c.Rand("tenants").IntN(2), 3)
		c.settle(healTime, w.unsettled)
		if c.Violation != "" {
			return
		}
		for _, p := range w.producers {
			c.every("produce", 50*time.Millisecond, p.burst)
		}
		if c.OneIn("tenants", 2) {
			c.Run(c.Now.Mono + 7*time.Second)
			if got := w.stored(); got < tenantLimit*3/4 || got > tenantLimit*11/10 {
				c.Violate("without faults, the tenant stores %d bytes; its quota is %d", got, tenantLimit)
			}
		}
		c.faults.scheduleFaults()
		c.Run(c.Now.Mono + faultTime)
		if got := w.stored(); got > tenantLimit*5/4 {
			c.Violate("the tenant stores %d bytes; its quota is %d", got, tenantLimit)
		}
		w.setQuota(wire.RemoveQuota, func() {})
	})
}

func (w *tenants) setQuota(bytes int64, done func()) {
	req := &wire.SetQuotaRequest{Request: w.c.newID(), Quota: wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: bytes}}
	w.c.newClient().insist(req, new(wire.SetQuotaResponse), func(err error) {
		if err != nil {
			w.c.Violate("set a quota: %v", err)
		}
		done()
	})
}

func (w *tenants) start() {
	c := w.c
	w.setQuota(tenantLimit, func() {
		c.createTopic("owned", tenantPartitions, []string{"owner=user:ann", "flush=sync", "replica.lag.time=1s"}, func(topic wire.TopicID) {
			for n := range int32(tenantPartitions) {
				h := &history{c: c, id: wire.PartitionID{Topic: topic, Partition: n}, refused: map[batchID]bool{}}
				w.producers = append(w.producers, &producer{history: h, client: c.newClient(), number: 1})
			}
		})
	})
}

// stored returns a lower bound, from what the clients know.
func (w *tenants) stored() (bytes int) {
	for _, p := range w.producers {
		for _, f := range p.facts {
			bytes += tenantReplicas * (wire.HeaderSize + int(f.batch.records())*len(f.batch.value(0)))
		}
	}
	return bytes
}

func (w *tenants) unsettled() string {
	if len(w.producers) == 0 || slices.ContainsFunc(w.producers, func(p *producer) bool { return len(p.batches) > 0 }) {
		return "the tenant's writes have no outcome"
	}
	return ""
}

func (w *tenants) check() {
	for _, p := range w.producers {
		p.checkLog(0, w.c.logs.readLog(p.id))
	}
}
