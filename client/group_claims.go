package client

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

const (
	// maxLookups bounds the offset look-ups that one call has in flight.
	maxLookups = 32
	// lookupPatience keeps a partition without a leader from holding up the others.
	lookupPatience = time.Second
)

// A claim is one period of ownership of a partition.
type claim struct {
	TopicPartition
	id        wire.PartitionID
	start     *bounds     // where reading starts and ends; nil until first looked up
	cursor    *cursor     // nil while its offset is being loaded
	announced bool        // OnAssigned was called
	marked    wire.Offset // the last offset committed or queued; -1 after a Seek
}

func notify(callback func([]TopicPartition), partitions []TopicPartition) {
	if callback != nil && len(partitions) > 0 {
		callback(partitions)
	}
}

func announced(claims []*claim) (partitions []TopicPartition) {
	for _, k := range claims {
		if k.announced {
			partitions = append(partitions, k.TopicPartition)
		}
	}
	slices.SortFunc(partitions, func(a, b TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return partitions
}

// Assignment returns the partitions being read, in order.
func (g *GroupConsumer) Assignment() []TopicPartition {
	g.mu.Lock()
	defer g.mu.Unlock()
	return announced(slices.Collect(maps.Values(g.claims)))
}

// reconcile brings the claims up to date. It runs inside Poll, when the caller
// holds no unprocessed records, and does not wait for the network.
func (g *GroupConsumer) reconcile() error {
	if s := g.session; s != nil && s.ctx.Err() != nil {
		notify(g.o.OnLost, g.Assignment())
		g.dropClaims(slices.Collect(maps.Values(g.claims)))
		if cause := context.Cause(s.ctx); !membershipLost(cause) {
			return cause
		}
		g.dropSession()
	}
	g.mu.Lock()
	if g.session == nil {
		g.session = g.startSession()
	}
	s := g.session
	if g.rewind {
		g.rewind = false
		g.reload()
	}
	latest, loaded := s.latest, s.loaded
	s.loaded = nil
	g.mu.Unlock()
	if latest.Generation > s.applied.Generation {
		g.apply(latest)
	}
	return g.activate(loaded)
}

// reload stops reading and loads the committed offsets again. g.mu is held.
func (g *GroupConsumer) reload() {
	var claims []*claim
	for _, k := range g.claims {
		if k.cursor != nil {
			g.x.Unassign(k.Topic, k.Partition)
			k.cursor, claims = nil, append(claims, k)
		}
	}
	g.session.startLoad(claims)
}

// compare returns new claims for the partitions not held yet, and the claims that
// are not among the partitions.
func (g *GroupConsumer) compare(topics []wire.GroupTopic) (added, revoked []*claim) {
	rest := maps.Clone(g.claims)
	for _, t := range topics {
		for _, p := range t.Partitions {
			name := TopicPartition{t.Name, p}
			if k := rest[name]; k != nil && k.id.Topic == t.ID {
				delete(rest, name)
			} else {
				added = append(added, &claim{TopicPartition: name, id: wire.PartitionID{Topic: t.ID, Partition: p}})
			}
		}
	}
	return added, slices.Collect(maps.Values(rest))
}

func (g *GroupConsumer) holdsExactly(topics []wire.GroupTopic) bool {
	added, revoked := g.compare(topics)
	return len(added)+len(revoked) == 0
}

func (g *GroupConsumer) apply(a wire.GroupAssignment) {
	added, revoked := g.compare(a.Partitions)
	if len(revoked) > 0 {
		notify(g.o.OnRevoked, announced(revoked))
		g.markProcessed()
		g.dropClaims(revoked)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, k := range added {
		g.claims[k.TopicPartition] = k
	}
	g.session.applied = a
	g.session.requestFlush()
	g.session.startLoad(added)
	g.wake()
}

func (g *GroupConsumer) dropClaims(claims []*claim) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, k := range claims {
		g.x.Unassign(k.Topic, k.Partition)
		delete(g.claims, k.TopicPartition)
	}
}

func (g *GroupConsumer) dropSession() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.session = nil
	clear(g.claims)
}

// activate starts reading the claims whose offsets are loaded.
func (g *GroupConsumer) activate(loaded []*claim) error {
	var fresh []*claim
	for _, k := range loaded {
		if g.claims[k.TopicPartition] != k {
			continue
		}
		cursor, err := g.x.add(k.Topic, k.id, *k.start)
		if err != nil {
			return err
		}
		if !k.announced {
			fresh = append(fresh, k)
		}
		g.mu.Lock()
		k.cursor, k.marked, k.announced = cursor, k.start.from, true
		g.mu.Unlock()
	}
	notify(g.o.OnAssigned, announced(fresh))
	return nil
}

// startLoad finds the start of each claim in the background.
func (s *groupSession) startLoad(claims []*claim) {
	s.g.loops.Go(func() {
		for round := 1; len(claims) > 0; round++ {
			var err error
			if claims, err = s.load(claims, round); err != nil {
				s.end(err)
			}
			if len(claims) > 0 && !task.Sleep(s.ctx, s.g.c.back.PollPause(round)) {
				return
			}
		}
	})
}

// load hands the claims that it can resolve to Poll, and returns those that have
// to wait for a transaction or a leader.
func (s *groupSession) load(claims []*claim, round int) (waiting []*claim, err error) {
	g := s.g
	offsets, err := s.fetchOffsets(claims)
	if err != nil {
		return nil, err
	}
	errs := g.resolveAll(s.ctx, claims, offsets, min(time.Duration(round)*lookupPatience, g.c.o.RequestTimeout))
	var ready []*claim
	g.mu.Lock()
	for i, k := range claims {
		switch code := wire.CodeOf(errs[i]); {
		case g.claims[k.TopicPartition] != k:
		case errs[i] == nil:
			ready = append(ready, k)
			if offsets[i].Offset < 0 { // otherwise the next owner would start at a later "end"
				s.marks[k.id] = wire.GroupOffset{ID: k.id, Offset: k.start.from, Epoch: wire.NoEpoch}
			}
		case code == wire.CodeTopicRecreated || code.Retriable() || retry.Judge(errs[i]).Again:
			waiting = append(waiting, k)
		default:
			err = errs[i]
		}
	}
	g.mu.Unlock()
	if err = cmp.Or(err, s.flush(s.ctx)); err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	s.loaded = append(s.loaded, ready...)
	g.wake()
	return waiting, nil
}

func (s *groupSession) fetchOffsets(claims []*claim) ([]wire.FetchedOffset, error) {
	var ids []wire.PartitionID
	stale := map[string]bool{}
	for _, k := range claims {
		ids = append(ids, k.id)
		if t := s.g.c.meta.cached(k.Topic); t == nil || t.id != k.id.Topic || int(k.Partition) >= len(t.parts) {
			stale[k.Topic] = true
		}
	}
	if len(stale) > 0 {
		if err := s.g.c.meta.refresh(s.ctx, slices.Collect(maps.Keys(stale))...); err != nil {
			return nil, err
		}
	}
	if err := s.flush(s.ctx); err != nil { // a queued commit may be for one of them
		return nil, err
	}
	return s.g.c.fetchOffsets(s.ctx, s.g.conns, s.who.Group, ids)
}

func (g *GroupConsumer) resolveAll(ctx context.Context, claims []*claim, offsets []wire.FetchedOffset, patience time.Duration) []error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	errs := make([]error, len(claims))
	task.Limited(len(claims), maxLookups, func(i int) error {
		g.mu.Lock()
		revoked := g.claims[claims[i].TopicPartition] != claims[i] // the first members of a large group soon lose most
		g.mu.Unlock()
		if !revoked && ctx.Err() == nil {
			errs[i] = g.resolve(ctx, claims[i], offsets[i])
		} else {
			errs[i] = wire.CodeTimeout
		}
		return nil
	})
	return errs
}

// resolve sets k.start.
func (g *GroupConsumer) resolve(ctx context.Context, k *claim, committed wire.FetchedOffset) error {
	if committed.Code != wire.CodeOK {
		return committed.Code
	}
	if t := g.c.meta.cached(k.Topic); t == nil || t.id != k.id.Topic || int(k.Partition) >= len(t.parts) {
		return wire.CodeUnknownPartition
	}
	if k.start == nil {
		b := unbounded(0)
		if committed.Offset < 0 || !g.o.Range.endless() {
			r, err := g.rangeOf(ctx, k)
			if err != nil {
				return err
			}
			if b, _, err = g.x.bounds(ctx, k.Topic, k.Partition, r); err != nil {
				return err
			}
		}
		k.start = &b
	}
	if committed.Offset >= 0 {
		k.start.from, k.start.epoch = committed.Offset, committed.Epoch
	}
	return nil
}

func (g *GroupConsumer) rangeOf(ctx context.Context, k *claim) (r Range, err error) {
	if r = g.o.Range; g.o.RangeOf != nil {
		r, err = g.o.RangeOf(ctx, k.TopicPartition)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.original != nil && k.Partition >= g.original[k.id.Topic] && !r.From.timed() {
		r.From = Start()
	}
	r.From = g.o.Consumer.isolate(r.From)
	return r, err
}
