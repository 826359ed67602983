package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

const auditedTopic = "audited"

// auditedWrites produces to an audited topic. Each broker must record no more writes than it has
// received, and all that it has acknowledged, even if its disk is lost.
type auditedWrites struct {
	c      *cluster
	client *client
	id     wire.PartitionID
	sent   map[wire.NodeID]int64
	acked  []auditedWrite
}

type auditedWrite struct {
	node   wire.NodeID
	offset wire.Offset
	sentAt time.Duration
}

func (w *auditedWrites) start() {
	w.c.createTopic(auditedTopic, 1, []string{"audit=writes"}, func(id wire.TopicID) {
		w.id.Topic = id
		w.c.every("audited writes", 200*time.Millisecond, w.write)
	})
}

func (w *auditedWrites) write() {
	c, resp := w.c, new(wire.ProduceResponse)
	write := auditedWrite{node: w.client.leader(w.id), sentAt: c.Now.Mono}
	if write.node == wire.NoNode || !c.node(write.node).serving() {
		return
	}
	spooled := c.node(write.node).process.b.Image().Level() >= feature.AuditSpool
	w.sent[write.node]++
	batch := c.keyedBatch(wire.BuilderOptions{Topic: w.id.Topic}, []byte(auditedTopic))
	w.client.call(write.node, &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}}, resp, func(err error) {
		if err == nil && resp.Results[0].Code == wire.CodeOK && spooled {
			write.offset = resp.Results[0].Base
			w.acked = append(w.acked, write)
		}
	})
}

// awaitRemoved passes the minute after which others commit the last events of a removed broker.
func (w *auditedWrites) awaitRemoved() {
	if slices.ContainsFunc(w.acked, func(write auditedWrite) bool { return w.c.node(write.node).retired }) {
		w.c.Run(w.c.Now.Mono + 70*time.Second)
	}
}

// awaitLinks lets the last network faults run out, since a restarted broker asks all others before it commits.
func (w *auditedWrites) awaitLinks() {
	if c := w.c; c.net.cutsEnd > c.Now.Mono-time.Second {
		c.Run(min(c.net.cutsEnd, c.Now.Mono+healTime) + time.Second)
	}
}

// check takes the trail's records of the writes.
func (w *auditedWrites) check(records []wire.AuditRecord) {
	recorded := map[wire.NodeID]int64{}
	for _, r := range records {
		recorded[r.Node] += r.Count
		if recorded[r.Node] > w.sent[r.Node] {
			w.c.Violate("node %d has audited more than the %d writes that it got", r.Node, w.sent[r.Node])
		}
	}
	for _, write := range w.acked {
		w.c.Count("audited write")
		if !slices.ContainsFunc(records, func(r wire.AuditRecord) bool { return r.Node == write.node && r.Covers(0, write.offset) }) {
			w.c.Violate("the audit trail lacks the write of offset %d at node %d, sent at %v", write.offset, write.node, write.sentAt)
		}
	}
}
