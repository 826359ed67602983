package clustersim

import (
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const auditedTopic = "audited"

// auditedAccess writes to an audited topic and reads each batch once, while audit.flush changes.
// Each broker must record no more requests than it has received, and all that it has responded
// to, even if its disk is lost. Only with audit.flush=ahead may a notice stand in for a record.
type auditedAccess struct {
	c       *cluster
	client  *client
	id      wire.PartitionID
	targets bool // faults strike brokers right after their responses
	ahead   bool // has been asked for
	pending int  // requests
	sent    map[accessKind]int64
	unread  []wire.Offset // the first of each acknowledged batch
	served  []access
}

type accessKind struct {
	node   wire.NodeID
	action string
}

type access struct {
	accessKind
	first, last wire.Offset
	sentAt      time.Duration
	exact       bool // a notice is not enough
}

// runAudits aims faults at the moments in which only a notice or a copy has an access.
func runAudits(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	w := newAudits(c).(*audits)
	w.access.targets = true
	return c.play(func() {
		c.workloads = []workload{w}
		c.found(3+2*c.Rand("audits").IntN(2), 3)
		if c.OneIn("audits", 3) {
			c.faults.scheduleFaults()
		}
		c.net.hold = func(_, _ wire.NodeID, req wire.Message) time.Duration {
			if req.API() != peer.APICopyAudit {
				return 0
			}
			return c.Between("late audit copies", 0, 100*time.Millisecond)
		}
		c.Run(c.Now.Mono + 2*faultTime)
	})
}

func (w *auditedAccess) start() {
	c, interval := w.c, 200*time.Millisecond
	if w.targets {
		interval = 60 * time.Millisecond
	}
	c.createTopic(auditedTopic, 1, []string{"audit=on"}, func(id wire.TopicID) {
		w.id.Topic = id
		c.every("audited writes", interval, w.write)
		c.every("audited reads", interval, w.read)
		if !c.OneIn("plan audit.flush", 3) {
			w.setFlush()
			c.every("audit.flush", 2*time.Second, w.setFlush)
		}
	})
}

// setFlush mostly chooses ahead, which a cluster refuses before its upgrade.
func (w *auditedAccess) setFlush() {
	c, value := w.c, "ahead"
	if c.OneIn("audit.flush", 5) {
		value = "sync"
	}
	w.ahead = w.ahead || value == "ahead"
	req := &wire.AlterTopicRequest{Request: c.newID(), Name: auditedTopic, Set: []wire.Setting{{Key: "audit.flush", Value: value}}}
	w.client.callAny(req, new(wire.AlterTopicResponse), func(error) {})
}

// call sends a request to the leader. accessed returns the offsets that a response shows, if any.
func (w *auditedAccess) call(action string, req, resp wire.Message, accessed func() (first, last wire.Offset, ok bool)) {
	c := w.c
	a := access{accessKind: accessKind{w.client.leader(w.id), action}, sentAt: c.Now.Mono}
	if a.node == wire.NoNode || !c.node(a.node).serving() {
		return
	}
	n := c.node(a.node)
	w.sent[a.accessKind]++
	w.pending++
	w.client.call(a.node, req, resp, func(err error) {
		if w.pending--; err != nil {
			return
		}
		var ok bool
		if a.first, a.last, ok = accessed(); ok {
			a.exact = !w.ahead
			w.served = append(w.served, a)
			w.maybeStrike(n, a.last-a.first > 200)
		}
	})
}

// maybeStrike prefers a large access, which has probably needed a new notice.
func (w *auditedAccess) maybeStrike(n *node, large bool) {
	c := w.c
	strikes := c.OneIn("audit strikes", 40) || large && c.OneIn("audit strikes", 3)
	if !w.targets || !strikes || c.healed || n.process == nil || c.unhealthy() != "" {
		return
	}
	faults := []func(*node) bool{c.faults.kill, c.faults.cutPower, c.faults.wipe, c.faults.wipe}
	faults[c.Rand("audit strikes").IntN(len(faults))](n)
}

func (w *auditedAccess) write() {
	c, resp, records := w.c, new(wire.ProduceResponse), 1
	if c.OneIn("audited writes", 12) { // which may pass the end of a notice
		records += 100 + c.Rand("audited writes").IntN(300)
	}
	batch := c.keyedBatch(wire.BuilderOptions{Topic: w.id.Topic}, make([][]byte, records)...)
	w.call("write", &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}}, resp, func() (_, _ wire.Offset, ok bool) {
		r := resp.Results[0]
		if ok = r.Code == wire.CodeOK; ok {
			w.unread = append(w.unread, r.Base)
		}
		return r.Base, r.Base + wire.Offset(records) - 1, ok
	})
}

// read repeats no batch, since the record of one read would hide the lack of another's.
func (w *auditedAccess) read() {
	c, resp, i := w.c, new(wire.FetchResponse), 0
	if len(w.unread) == 0 {
		return
	}
	if c.OneIn("audited reads", 4) {
		i = c.Rand("audited reads").IntN(len(w.unread))
	}
	at := wire.FetchPartition{Topic: w.id.Topic, Offset: w.unread[i], Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}
	w.unread = slices.Delete(w.unread, i, i+1)
	w.call("read", &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 4096, Partitions: []wire.FetchPartition{at}}, resp, func() (_, _ wire.Offset, ok bool) {
		if len(resp.Partitions) == 0 || len(resp.Partitions[0].Data) == 0 {
			return 0, 0, false
		}
		return at.Offset, resp.Partitions[0].Next - 1, true
	})
}

// awaitRemoved passes the minute after which others commit the last events of a removed broker.
func (w *auditedAccess) awaitRemoved() {
	if slices.ContainsFunc(w.served, func(a access) bool { return w.c.node(a.node).retired }) {
		w.c.Run(w.c.Now.Mono + 70*time.Second)
	}
}

// awaitLinks lets the last network faults run out, since a restarted broker asks all others before it commits.
func (w *auditedAccess) awaitLinks() {
	if c := w.c; c.net.cutsEnd > c.Now.Mono-time.Second {
		c.Run(min(c.net.cutsEnd, c.Now.Mono+healTime) + time.Second)
	}
}

// check takes the trail's records of the topic.
func (w *auditedAccess) check(records []wire.AuditRecord) {
	byKind, counts := map[accessKind][]wire.AuditRecord{}, map[accessKind]int64{}
	for _, r := range records {
		kind := accessKind{r.Node, r.Action}
		byKind[kind] = append(byKind[kind], r)
		if r.Detail != "not acknowledged" { // that follows the record of the append
			counts[kind] += r.Count
		}
		if counts[kind] > w.sent[kind] {
			w.c.Violate("node %d has audited more than the %d requests to %s that it got", r.Node, w.sent[kind], r.Action)
		}
	}
	for _, a := range w.served {
		has := func(offset wire.Offset, exact bool) bool {
			return slices.ContainsFunc(byKind[a.accessKind], func(r wire.AuditRecord) bool {
				return (r.Outcome == "ok" || !exact && r.Widened) && r.Covers(0, offset)
			})
		}
		switch {
		case has(a.first, true) && has(a.last, true):
			w.c.Count("audited " + a.action)
		case has(a.first, a.exact) && has(a.last, a.exact):
			w.c.Count("audited " + a.action + " in a notice")
		default:
			w.c.Violate("the audit trail lacks the %s of offsets %d to %d at node %d, sent at %v", a.action, a.first, a.last, a.node, a.sentAt)
		}
	}
}
