package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A topic is what the cluster said about one topic: immutable once cached.
type topic struct {
	name    string
	id      wire.TopicID
	parts   []part // by partition number
	growths []wire.Growth
	digest  uint64
	round   uint64        // of the question it answers
	at      time.Duration // when it was fetched
}

// leader returns the leader of a partition. t may be nil.
func (t *topic) leader(partition int32) wire.NodeID {
	if t == nil || int(partition) >= len(t.parts) {
		return wire.NoNode
	}
	return t.parts[partition].leader
}

type part struct {
	leader wire.NodeID // wire.NoNode: none at the moment
	epoch  wire.Epoch
}

// metadata caches the addresses of brokers and the leaders of partitions.
type metadata struct {
	c         *Client
	turn      chan struct{} // holds a token while nobody asks
	evictedAt time.Duration // belongs to the holder of turn

	cluster atomic.Pointer[wire.UUID] // of the first broker reached

	mu         sync.Mutex
	round      uint64 // questions begun so far
	nodes      map[wire.NodeID]string
	controller wire.NodeID
	topics     map[string]*topic
	good       string      // address that responded last
	index      wire.Offset // metadata index of the cache
	oldSince   time.Time   // since when every response was older than the cache
}

func newMetadata(c *Client) *metadata {
	m := &metadata{c: c, turn: make(chan struct{}, 1), controller: wire.NoNode,
		nodes: map[wire.NodeID]string{}, topics: map[string]*topic{}}
	m.turn <- struct{}{}
	return m
}

// admit closes a new connection, and returns why, unless it leads to the client's cluster. It also
// refuses a release whose versions of the requests would silently drop fields.
func (m *metadata) admit(conn *rpc.Conn) error {
	if software := conn.Hello().Software; build.IsOldPeer(software) {
		conn.Close()
		return fmt.Errorf("%w: %w", wire.ErrNotSent, wire.Errorf(wire.CodeUnsupportedVersion,
			"the broker runs %.60q, and this client needs %s or later; upgrade the cluster, or use the client of its release", software, build.OldestPeer))
	}
	got := conn.Hello().Cluster
	if got != (wire.UUID{}) {
		m.cluster.CompareAndSwap(nil, &got)
	}
	if want := m.cluster.Load(); want != nil && got != *want {
		conn.Close()
		return fmt.Errorf("%w: %w: %v, not %v", wire.ErrNotSent, ErrOtherCluster, got, *want)
	}
	return nil
}

// cached returns the topic if it is known, without asking.
func (m *metadata) cached(name string) *topic {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.topics[name]
}

// addr returns the address of a node.
func (m *metadata) addr(n wire.NodeID) (string, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a, ok := m.nodes[n]
	return a, ok
}

// topic returns the topic, asking if it is not cached or fresh is set.
func (m *metadata) topic(ctx context.Context, name string, fresh bool) (*topic, error) {
	if !wire.ValidName(name) {
		return nil, wire.Errorf(wire.CodeInvalidName, "%.*q is not a topic name", wire.MaxName, name)
	}
	if err := ctx.Err(); err != nil {
		return nil, retry.WithCause(err, m.c.causes.last())
	}
	if t := m.cached(name); t != nil && !fresh && m.c.now()-t.at < m.c.o.MetadataMaxAge {
		return t, nil
	}
	if err := m.refresh(ctx, name); err != nil {
		return nil, err
	}
	if t := m.cached(name); t != nil {
		return t, nil
	}
	return nil, wire.Errorf(wire.CodeUnknownTopic, "there is no topic %q", name)
}

// refresh asks the cluster about the named topics and what brokers it has. One
// caller asks at a time; who had to wait is content with an answer about the
// same topics to a question that began after its call. Topics the cluster does
// not know leave the cache; an error leaves what it concerns as it was.
func (m *metadata) refresh(ctx context.Context, names ...string) error {
	return m.update(ctx, names, false)
}

// poll is refresh for a caller that suspects a broker: each call asks another.
func (m *metadata) poll(ctx context.Context, names ...string) error {
	return m.update(ctx, names, true)
}

func (m *metadata) update(ctx context.Context, names []string, rotate bool) error {
	since := m.rounds(0)
	select {
	case <-m.turn:
	case <-ctx.Done():
		return retry.WithCause(ctx.Err(), m.c.causes.last())
	}
	defer func() { m.turn <- struct{}{} }()
	if len(names) > 0 && m.answeredSince(since, names) {
		return nil
	}
	round := m.rounds(1)
	req, known := &wire.MetadataRequest{Topics: names, Known: make([]uint64, len(names)), NoReplicas: true}, make([]*topic, len(names))
	for i, name := range names {
		if known[i] = m.cached(name); known[i] != nil {
			req.Known[i] = known[i].digest
		}
	}
	resp, err := m.fetch(ctx, req, rotate)
	if err != nil {
		return fmt.Errorf("metadata: %w", err)
	}
	defer m.evict()
	return m.take(resp, names, known, round)
}

func (m *metadata) rounds(more uint64) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.round += more
	return m.round
}

// answeredSince reports whether each topic is known from a question that began
// after the given round.
func (m *metadata) answeredSince(round uint64, names []string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !slices.ContainsFunc(names, func(name string) bool {
		t := m.topics[name]
		return t == nil || t.round <= round
	})
}

// take puts an answer into the cache. known has what that held for each name when it was asked.
func (m *metadata) take(resp *wire.MetadataResponse, names []string, known []*topic, round uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.controller, m.index, m.oldSince = resp.Controller, resp.Index, time.Time{}
	clear(m.nodes)
	for _, n := range resp.Nodes {
		m.nodes[n.ID] = n.Addr
	}
	var first error
	for n, name := range names {
		i := n
		if i >= len(resp.Topics) || resp.Topics[i].Name != name {
			i = slices.IndexFunc(resp.Topics, func(t wire.TopicMeta) bool { return t.Name == name })
		}
		if i < 0 || resp.Topics[i].Code == wire.CodeUnknownTopic {
			delete(m.topics, name)
			continue
		}
		t, err := known[n].updated(&resp.Topics[i])
		if err != nil {
			first = cmp.Or(first, err)
			continue
		}
		t.round, t.at = round, m.c.now()
		m.topics[name] = t
	}
	return first
}

// updated returns the successor of t, which may be nil.
func (t *topic) updated(tm *wire.TopicMeta) (*topic, error) {
	if t != nil && t.digest != 0 && t.digest == tm.Digest {
		return new(*t), nil
	}
	return topicOf(tm)
}

// topicOf checks what was said about a topic: partitions are numbered from 0
// without a gap, and each is named once.
func topicOf(tm *wire.TopicMeta) (*topic, error) {
	if tm.Code == wire.CodeDenied {
		return nil, &wire.Error{Code: tm.Code, Message: retry.ExplainDenial(wire.OpDescribe, tm.Name)}
	}
	if tm.Code != wire.CodeOK {
		return nil, wire.Errorf(tm.Code, "topic %q", tm.Name)
	}
	if tm.ID == 0 || len(tm.Partitions) == 0 {
		return nil, fmt.Errorf("metadata of topic %q: id %d with %d partitions: %w", tm.Name, tm.ID, len(tm.Partitions), wire.ErrCorrupt)
	}
	t := &topic{name: tm.Name, id: tm.ID, growths: tm.Growths, digest: tm.Digest, parts: make([]part, len(tm.Partitions))}
	seen := make([]bool, len(tm.Partitions))
	for _, p := range tm.Partitions {
		if p.Partition < 0 || int(p.Partition) >= len(seen) || seen[p.Partition] {
			return nil, fmt.Errorf("metadata of topic %q: partition %d of %d: %w", tm.Name, p.Partition, len(seen), wire.ErrCorrupt)
		}
		seen[p.Partition] = true
		t.parts[p.Partition] = part{leader: p.Leader, epoch: p.Epoch}
		if p.Code != wire.CodeOK {
			t.parts[p.Partition].leader = wire.NoNode
		}
	}
	return t, nil
}

// candidates lists the bootstrap servers and the known brokers, in a fixed
// cyclic order that starts at the one that responded last.
func (m *metadata) candidates() (list []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range slices.Concat(m.c.o.Servers, slices.Sorted(maps.Values(m.nodes))) {
		if !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	first := max(slices.Index(list, m.good), 0)
	return slices.Concat(list[first:], list[:first])
}

// describeAddr says where an address comes from, unless the user supplied it.
func (m *metadata) describeAddr(addr string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, a := range m.nodes {
		if a == addr && !slices.Contains(m.c.o.Servers, addr) {
			return fmt.Sprintf("%s, the address advertised by broker %d", addr, id)
		}
	}
	return addr
}

// answered remembers which server is alive.
func (m *metadata) answered(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.good = addr
}

// ask puts a request that may safely be repeated to whichever broker answers,
// with back-off, until ctx ends.
func (m *metadata) ask(ctx context.Context, req, resp wire.Message) error {
	return m.try(ctx, func(ctx context.Context, addr string) error { return m.askAt(ctx, addr, req, resp) })
}

// try calls f with the address of one broker after the other, as ask does.
func (m *metadata) try(ctx context.Context, f func(ctx context.Context, addr string) error) error {
	return m.c.retry(ctx, func(ctx context.Context) (err error) {
		for _, addr := range m.candidates() {
			if err = f(ctx, addr); err == nil {
				m.answered(addr)
				return nil
			}
			if !retry.Judge(err).Again || ctx.Err() != nil {
				return err
			}
		}
		return err
	})
}

// askAt is exchange, abandoned if the cluster fences the broker meanwhile.
func (m *metadata) askAt(ctx context.Context, addr string, req, resp wire.Message) error {
	defer m.c.watch(ctx, addr, 0, func(ctx context.Context) bool { return m.fenced(ctx, addr) })()
	return m.exchange(ctx, addr, req, resp)
}

// exchange puts a request to the broker at addr. One that does not answer in half
// the time of a call loses its connection, so that another can be asked.
func (m *metadata) exchange(ctx context.Context, addr string, req, resp wire.Message) error {
	conn, err := m.c.conns.get(ctx, addr)
	if err != nil {
		return err
	}
	patience := m.c.o.RequestTimeout
	if end, ok := ctx.Deadline(); ok {
		patience = max(patience, time.Until(end))
	}
	half, cancel := context.WithTimeout(ctx, patience/2)
	defer cancel()
	err = attemptOn(half, conn, req, resp)
	if half.Err() != nil && ctx.Err() == nil {
		conn.Close()
	}
	if err != nil && half.Err() == context.DeadlineExceeded {
		return fmt.Errorf("%w: %w", m.noResponse(addr), err)
	}
	return err
}

// askController puts a request that carries its own identity, so that it may
// be repeated, to the controller, or to whoever answers while none is known.
// The error wraps ErrUnanswered if one of the attempts may have been carried out.
func (m *metadata) askController(ctx context.Context, req, resp wire.Message) error {
	ctx, change := beginChange(ctx, req.API())
	attempt := func(ctx context.Context, addr string) error {
		err := m.askAt(ctx, addr, req, resp)
		var e *wire.Error
		if errors.As(err, &e) && e.Code == wire.CodeQuota && e.RetryAfter == 0 {
			err = retry.Final(err) // no rate but a limit: time does not lift it
		}
		return err
	}
	m.mu.Lock()
	addr, known := m.nodes[m.controller]
	m.mu.Unlock()
	err := error(nil)
	if known {
		err = attempt(ctx, addr)
	}
	if !known || err != nil && retry.Judge(err).Again && ctx.Err() == nil {
		err = m.try(ctx, attempt)
	}
	return change.outcome(err)
}

// retry runs f until it succeeds, fails for good or ctx ends. The error is
// f's last one: it says more than that time ran out.
func (c *Client) retry(ctx context.Context, f func(ctx context.Context) error) error {
	var cause error
	defer c.causes.set(&cause, nil)
	for n := 1; ; n++ {
		err := f(ctx)
		if err == nil {
			return nil
		}
		v := retry.Judge(err)
		wait := c.back.After(n, v.Wait, rand.Float64())
		if v.Stale && v.Wait == 0 {
			wait = c.back.PollPause(n)
		}
		if c.causes.set(&cause, err); v.Again && ctx.Err() == nil {
			c.observer.observe(Sample{Activity: ActivityRetry, Err: err})
		}
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait {
			wait += time.Second // an attempt at the very end could come to nothing but doubt
		}
		if !v.Again || !task.Sleep(ctx, wait) {
			if ctx.Err() != nil {
				return fmt.Errorf("%w (last: %w)", context.Cause(ctx), err)
			}
			return err
		}
	}
}
