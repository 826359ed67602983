package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	// coordinatorPatience is how late a response may be before the client asks
	// other brokers whether the coordinator has moved.
	coordinatorPatience = 500 * time.Millisecond
	// maxCoordinatorBackoff keeps retries frequent enough to save a session.
	maxCoordinatorBackoff = 250 * time.Millisecond
	// After distrustAfter failures a lower epoch is accepted too, since the cluster
	// may have been restored from a backup.
	distrustAfter = 20
	// After verifyAfter failures of any kind another broker is asked who coordinates.
	verifyAfter = 5
	// maxChecks is how many waiting calls may ask about one shard within maxCoordinatorBackoff.
	maxChecks = 4
)

var errCoordinatorMoved = wire.Errorf(wire.CodeCoordinatorUnavailable, "the coordinator was replaced before it responded")

// coordinators caches the leaders of the coordinator shards, sends them requests
// and numbers the offset commits.
type coordinators struct {
	c *Client

	mu     sync.Mutex
	shards [wire.MirrorCoordinator + 1][]wire.ShardLeader // each is immutable
	commit wire.CommitOrder                               // the latest
	silent map[string]time.Duration                       // until when to avoid the addresses at which a lookup timed out

	checks    map[shardName]int // begun in the period that ends at checksEnd
	checksEnd time.Duration
}

type shardName struct {
	kind  wire.CoordinatorKind
	shard int32
}

// takeCheck reports whether a call is within maxChecks.
func (k *coordinators) takeCheck(name shardName) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := k.c.now(); now >= k.checksEnd {
		k.checks, k.checksEnd = map[shardName]int{}, now+maxCoordinatorBackoff
	}
	k.checks[name]++
	return k.checks[name] <= maxChecks
}

func (k *coordinators) nextCommit() wire.CommitOrder {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.commit.Sequence++; k.commit.Sender == 0 {
		k.commit.Sender = rand.Uint64() | 1
	}
	return k.commit
}

func (k *coordinators) get(kind wire.CoordinatorKind) []wire.ShardLeader {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.shards[kind]
}

// merge takes in a response, except where it comes from a broker that lags.
func (k *coordinators) merge(kind wire.CoordinatorKind, shards []wire.ShardLeader) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(shards) < len(k.shards[kind]) {
		return
	}
	for i, old := range k.shards[kind] {
		if old.Epoch > shards[i].Epoch {
			shards[i] = old
		}
	}
	k.shards[kind] = shards
}

func (k *coordinators) forgetEpoch(kind wire.CoordinatorKind, shard int32) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.shards[kind] = slices.Clone(k.shards[kind])
	k.shards[kind][shard].Epoch = wire.NoEpoch
}

// shardCount returns the number of shards of a kind. Without create it is 0 if
// the cluster has never used that kind.
func (k *coordinators) shardCount(ctx context.Context, kind wire.CoordinatorKind, create bool) (int, error) {
	if n := len(k.get(kind)); n > 0 {
		return n, nil
	}
	var resp wire.FindCoordinatorResponse
	if err := k.c.meta.ask(ctx, &wire.FindCoordinatorRequest{Kind: kind, Create: create}, &resp); err != nil {
		return 0, fmt.Errorf("find the %s coordinator: %w", kind, err)
	}
	if create && len(resp.Shards) == 0 {
		return 0, fmt.Errorf("find the %s coordinator: %w response without shards", kind, wire.ErrCorrupt)
	}
	k.merge(kind, resp.Shards)
	return len(resp.Shards), nil
}

// ask sends a repeatable request to the coordinator of key. It
// retries and follows failovers until ctx ends.
func (k *coordinators) ask(ctx context.Context, kind wire.CoordinatorKind, key string, req, resp wire.Message) error {
	return shardCall{c: k.c, conns: k.c.conns, kind: kind}.byKey(ctx, key, req, resp)
}

// askShard is ask for a shard number below shardCount.
func (k *coordinators) askShard(ctx context.Context, kind wire.CoordinatorKind, shard int32, req, resp wire.Message) error {
	return shardCall{c: k.c, conns: k.c.conns, kind: kind, shard: shard}.do(ctx, req, resp)
}

// A shardCall is the route of one request to a coordinator.
type shardCall struct {
	c        *Client
	conns    *conns
	kind     wire.CoordinatorKind
	shard    int32
	longPoll time.Duration // how long the coordinator may hold the request
	inDoubt  *bool         // unless nil, set once a failed attempt may have been carried out
}

func (s shardCall) byKey(ctx context.Context, key string, req, resp wire.Message) error {
	n, err := s.c.coordinators.shardCount(ctx, s.kind, true)
	if err != nil {
		return err
	}
	s.shard = wire.ShardOf(key, n)
	return s.do(ctx, req, resp)
}

func (s shardCall) leader() wire.ShardLeader { return s.c.coordinators.get(s.kind)[s.shard] }

func (s shardCall) do(ctx context.Context, req, resp wire.Message) error {
	back := retry.Backoff{Min: s.c.back.Min, Max: min(s.c.back.Max, maxCoordinatorBackoff)}
	var cause error
	defer s.c.causes.set(&cause, nil)
	for n := 1; ; n++ {
		leader := s.leader()
		err := s.attempt(ctx, leader, req, resp)
		if err == nil {
			return nil
		}
		v, code := retry.Judge(err), wire.CodeOf(err)
		if s.inDoubt != nil && !v.Definite {
			*s.inDoubt = true
		}
		if !v.Again || errors.Is(err, ErrClosed) {
			return err
		}
		s.c.causes.set(&cause, fmt.Errorf("%s coordinator: %w", s.kind, err))
		if ctx.Err() == nil {
			s.c.observer.observe(Sample{Activity: ActivityRetry, Err: cause})
		}
		suspect := v.Stale || code == wire.CodeNotCoordinator || code == wire.CodeCoordinatorUnavailable
		if suspect && n%distrustAfter == 0 {
			s.c.coordinators.forgetEpoch(s.kind, s.shard)
		}
		if (suspect || n%verifyAfter == 0) && ctx.Err() == nil && s.moved(ctx, leader) {
			continue
		}
		if !task.Sleep(ctx, back.After(n, v.Wait, rand.Float64())) {
			return fmt.Errorf("%w (last: %w)", context.Cause(ctx), err)
		}
	}
}

func (s shardCall) attempt(parent context.Context, leader wire.ShardLeader, req, resp wire.Message) error {
	if leader.Addr == "" {
		return wire.Errorf(wire.CodeNotCoordinator, "%s coordinator %d has no leader", s.kind, s.shard)
	}
	ctx, cancel := context.WithTimeout(parent, s.longPoll+s.c.o.RequestTimeout/2)
	defer cancel()
	watch := time.AfterFunc(s.longPoll+coordinatorPatience, func() {
		cause := s.c.meta.noResponse(leader.Addr)
		s.c.causes.set(&cause, cause)
		defer s.c.causes.set(&cause, nil)
		for !s.check(ctx, leader) && task.Sleep(ctx, maxCoordinatorBackoff) {
		}
		cancel()
	})
	defer watch.Stop()
	conn, err := s.conns.get(ctx, leader.Addr)
	if err != nil {
		return err
	}
	err = attemptOn(ctx, conn, req, resp)
	switch {
	case err == nil || ctx.Err() == nil || parent.Err() != nil:
	case ctx.Err() == context.DeadlineExceeded:
		conn.Close()
	default:
		return errCoordinatorMoved
	}
	return err
}

// check is moved for a call that has not failed. Beyond maxChecks it relies on what the
// others find, so that a slow coordinator does not multiply the client's requests.
func (s shardCall) check(ctx context.Context, old wire.ShardLeader) bool {
	if s.c.coordinators.takeCheck(shardName{s.kind, s.shard}) {
		return s.moved(ctx, old)
	}
	return s.leader().Epoch > old.Epoch
}

// moved asks a random broker, if possible not old, whether the shard has a newer leader.
func (s shardCall) moved(ctx context.Context, old wire.ShardLeader) bool {
	if s.leader().Epoch > old.Epoch {
		return true
	}
	addrs := s.c.meta.candidates()
	for _, l := range s.c.coordinators.get(s.kind) {
		addrs = append(addrs, l.Addr)
	}
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" || addr == old.Addr })
	addr := old.Addr
	if len(addrs) > 0 {
		addr = s.c.coordinators.pick(addrs)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var resp wire.FindCoordinatorResponse
	if err := s.c.meta.exchange(ctx, addr, &wire.FindCoordinatorRequest{Kind: s.kind, Create: true}, &resp); err == nil {
		s.c.coordinators.merge(s.kind, resp.Shards)
	} else if ctx.Err() == context.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded) { // or a shorter limit in Options
		s.c.coordinators.noteSilent(addr)
	}
	return s.leader().Epoch > old.Epoch
}

// silentPause outlasts a failover.
const silentPause = 15 * time.Second

func (k *coordinators) noteSilent(addr string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.silent == nil {
		k.silent = map[string]time.Duration{}
	}
	k.silent[addr] = k.c.now() + silentPause
}

// pick returns one of addrs at random, if possible not a silent one. When a whole site is
// lost, a client could otherwise wait for the same dead broker many times in a row.
func (k *coordinators) pick(addrs []string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.silent, func(_ string, until time.Duration) bool { return until <= k.c.now() })
	if others := slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return k.silent[addr] != 0 }); len(others) > 0 {
		addrs = others
	}
	return addrs[rand.IntN(len(addrs))]
}
