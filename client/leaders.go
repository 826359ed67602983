package client

import (
	"cmp"
	"maps"
	"slices"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// refresh has metadata fetched, unless that is under way; x.mu is held.
func (x *Consumer) refresh() {
	x.doubtful, x.refreshAt = true, x.c.now()+x.c.o.MetadataMaxAge
	if x.refreshing || x.closed {
		return
	}
	x.refreshing, x.doubtful = true, false
	names := map[string]bool{}
	for _, c := range x.cursors {
		names[c.topic] = true
	}
	x.loops.Add(1)
	go x.refreshNow(names)
}

// refreshNow fetches metadata once and points cursors at their leaders. It
// ends not before a back-off has passed, which spaces the questions: longer
// each time the answer helps nothing.
func (x *Consumer) refreshNow(names map[string]bool) {
	defer x.loops.Done()
	ctx, cancel := x.c.bounded(x.ctx)
	index, _ := x.c.meta.version()
	err := x.c.meta.poll(ctx, slices.Sorted(maps.Keys(names))...)
	cancel()

	x.mu.Lock()
	x.index = index
	x.futile++
	lost := err != nil
	for _, c := range x.cursors {
		if names[c.topic] {
			x.redirect(c, x.c.meta.cached(c.topic))
		}
		lost = lost || c.leader == wire.NoNode || c.live() && c.cause != nil && retry.Judge(c.cause).Stale
	}
	x.recallDeposed()
	if !lost {
		x.futile = 0
	}
	pause := x.c.back.PollPause(x.futile)
	x.notify()
	x.mu.Unlock()

	task.Sleep(x.ctx, pause)
	x.mu.Lock()
	x.refreshing = false
	if x.doubtful || lost {
		x.refresh()
	}
	x.mu.Unlock()
}

// verifyLeaders asks another broker whether the metadata has changed. To a consumer, a
// leader that has missed its own replacement looks like one without new records.
func (x *Consumer) verifyLeaders() {
	_, brokers := x.c.meta.version()
	if brokers > 1 {
		ctx, cancel := x.c.bounded(x.ctx)
		_ = x.c.meta.poll(ctx) // the next round asks again
		cancel()
	}
	index, _ := x.c.meta.version()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.verifyAt = x.c.now() + verifyEvery; brokers > 1 && index != x.index {
		x.refresh()
	}
}

// redirect takes what the cluster says now about a cursor's topic; nil: that
// there is none. Offsets of a topic that was deleted mean nothing in another
// one of its name, so the cursor stops.
func (x *Consumer) redirect(c *cursor, t *topic) {
	if t == nil || t.id != c.id.Topic || int(c.id.Partition) >= len(t.parts) {
		if c.err == nil {
			c.fail(wire.Errorf(wire.CodeTopicRecreated, "topic %q with id %d was deleted", c.topic, c.id.Topic), nil)
			x.activate(c)
		}
		return
	}
	x.assignAdded(t)
	p := t.parts[c.id.Partition]
	if c.watched && p.leader != c.leader {
		x.moved(c.forget()) // its entry in the old session goes stale
	}
	if p.leader != c.leader || p.epoch > c.current {
		x.returnToLeader(c)
		c.failures, c.rest, c.cause = 0, 0, nil
		x.conns.clearBackoff(p.leader)
	}
	c.leader, c.current = p.leader, max(c.current, p.epoch)
	if c.leader != wire.NoNode {
		x.aim(c)
	}
}

// assignAdded assigns the new partitions of a followed topic.
func (x *Consumer) assignAdded(t *topic) {
	for n, ok := x.followed[t.name]; ok && int(n) < len(t.parts); n++ {
		x.followed[t.name] = n + 1
		if x.find(t.name, n) != nil {
			continue
		}
		c := &cursor{topic: t.name, id: wire.PartitionID{Topic: t.id, Partition: n}, leader: t.parts[n].leader, current: t.parts[n].epoch, end: -1}
		c.seek(unbounded(0))
		x.insert(c)
	}
}

// suspect starts polling the metadata because the response to g is overdue.
func (x *Consumer) suspect(g *fetching) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !slices.Contains(x.flying, g) {
		return
	}
	addr, _ := x.c.meta.addr(g.node)
	cause := x.c.meta.noResponse(cmp.Or(addr, "a fenced broker"))
	g.session.setOverdue(cause)
	for _, a := range g.asked {
		a.cursor.cause = cause
	}
	for _, c := range x.cursors {
		if c.source() == g.node {
			x.returnToLeader(c)
		}
	}
	x.refresh()
}

// recallDeposed abandons fetches from brokers that no longer serve one of the
// partitions requested.
func (x *Consumer) recallDeposed() {
	for _, g := range x.flying {
		if slices.ContainsFunc(g.asked, func(a asked) bool { return a.cursor.source() != g.node }) {
			g.recalled = true
			g.cancel(nil)
		}
	}
}
