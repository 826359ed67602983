package sender

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// forgetAfter is how long a topic without records is kept. Returning to it may take a new
// producer id, which its partitions then remember for days.
const forgetAfter = 30 * time.Minute

// A refreshState paces the metadata requests.
type refreshState struct {
	wanted  bool
	running bool
	futile  int           // consecutive refreshes that left a queue without a working leader
	dueAt   time.Duration // a batch started after this causes a refresh
}

// resolve fetches a topic's metadata, and releases both locks meanwhile. It bypasses the
// cache, which could bind the sender to the id of a deleted topic.
func (s *Sender) resolve(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, s.config.DeliveryTimeout)
	defer cancel()
	s.unlockBoth()
	t, err := s.cluster.Topic(ctx, name)
	s.lockBoth()
	if err != nil {
		return err
	}
	out := s.topics[name]
	if out == nil {
		out = &topic{name: name, id: t.ID, pool: s.config.Pool, batchBytes: s.config.BatchBytes, partitioner: s.config.Partitioner}
		s.topics[name] = out
	}
	out.usedAt = s.now()
	s.applyMetadata(out, cmp.Or(s.cluster.Cached(name), t)) // a refresh may have overtaken t
	s.deliverSoon()
	return nil
}

// refresh runs on its own goroutine. It polls the metadata, drops the connections to
// deposed leaders, and then pauses before another refresh may start.
func (s *Sender) refresh(names []string) {
	err := s.cluster.Poll(s.ctx, names)

	s.lockBoth()
	for _, name := range names { // an error may concern only some topics
		if out := s.topics[name]; out != nil && !s.maybeForget(out) {
			s.applyMetadata(out, s.cluster.Cached(name))
		}
	}
	s.acceptMu.Unlock() // callbacks may produce
	s.deliver()
	s.metadata.futile++
	if err == nil && !slices.ContainsFunc(s.active, (*queue).seeksLeader) {
		s.metadata.futile = 0
	}
	pause := s.config.Backoff.PollPause(s.metadata.futile)
	var deposed []string
	for _, l := range s.links {
		if l.deposed() {
			deposed = append(deposed, l.addr)
		} else if l.overdue {
			pause = max(pause, retry.PollInterval)
		}
	}
	s.mu.Unlock()

	for _, addr := range deposed {
		s.conns.Drop(addr)
	}
	task.Sleep(s.ctx, pause)
	s.mu.Lock()
	s.metadata.running = false
	s.metadata.wanted = s.metadata.wanted || err != nil
	s.mu.Unlock()
	s.wakeUp()
}

// maybeForget drops a topic that has long been idle; both locks are held.
func (s *Sender) maybeForget(t *topic) bool {
	if s.now()-t.usedAt < forgetAfter || slices.ContainsFunc(t.queues, func(q *queue) bool { return !q.idle() }) {
		return false
	}
	// New queues must not count from 0 under an id that these have used.
	if s.config.TxnID != "" {
		if slices.ContainsFunc(t.queues, func(q *queue) bool { return q.nextSeq > 0 }) {
			return false // until the next transaction
		}
	} else if slices.ContainsFunc(t.queues, func(q *queue) bool { return q.producer == s.identity.producer }) {
		s.identity.producer = wire.NoProducer
	}
	delete(s.topics, t.name)
	s.recent = nil
	return true
}

// Topics returns the topics that Cluster.Cached must not forget.
func (s *Sender) Topics() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.topics))
}

// applyMetadata assigns a topic's queues to their leaders' links; both locks are held. If
// the topic was deleted, t is nil or has another id. Its records then fail, since they
// must not enter a new topic of the same name.
func (s *Sender) applyMetadata(out *topic, t *Metadata) {
	if t == nil || t.ID != out.id || len(t.Leaders) < len(out.queues) {
		err := wire.Errorf(wire.CodeTopicRecreated, "topic %q with id %d was deleted", out.name, out.id)
		for _, q := range out.queues {
			q.failAll(err)
			s.collect(q)
		}
		delete(s.topics, out.name)
		s.recent = nil
		// New queues must not count from 0 under an id that the old ones used.
		if s.config.TxnID == "" || slices.ContainsFunc(out.queues, func(q *queue) bool { return q.nextSeq > 0 }) {
			s.identity.producer = wire.NoProducer
		}
		return
	}
	out.grow(len(t.Leaders), &s.config)
	defer s.maybeReroute(out)
	for i, q := range out.queues {
		leader := t.Leaders[i]
		l := s.link(leader.Node)
		if l == nil { // records without a key avoid it, so no failure would trigger a refresh
			s.metadata.dueAt = min(s.metadata.dueAt, s.now()+time.Second)
		}
		if l == q.link && leader.Epoch == q.leaderEpoch {
			continue
		}
		q.listed = q.listed && l == q.link
		q.link, q.leaderEpoch, q.failures, q.retryAt = l, leader.Epoch, 0, 0
		s.conns.ClearBackoff(leader.Node)
		if l != nil && !q.idle() {
			l.list(q)
			l.wakeUp()
		}
	}
}
