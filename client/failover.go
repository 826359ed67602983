package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A hung broker sends no error, so the client learns of its replacement from the
// other brokers: while a response is overdue or a partition has no working
// leader, it polls their metadata, and abandons the attempt once the leader has
// changed.
const (
	// verifyEvery is how often a consumer that waits for records asks a second broker.
	verifyEvery = 3 * time.Second

	// hedgeAfter is how long a broker has to respond before the next is also asked.
	hedgeAfter = 100 * time.Millisecond

	// describePatience covers a broker's waits for the controller and for a silent leader.
	describePatience = 3 * time.Second

	// restoredAfter is how long every broker must serve metadata older than the
	// cache before the client concludes that the cluster went back in time.
	restoredAfter = 5 * time.Second
)

var errOldMetadata = errors.New("the broker's metadata is out of date")

// hedge calls f for one address after another until a call succeeds or fails
// for good. A slow call keeps running beside the later ones.
func hedge[T any](ctx context.Context, addrs []string, f func(context.Context, string) (T, error)) (value T, addr string, err error) {
	type result struct {
		value T
		addr  string
		err   error
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(addrs))
	for started, ended := 0, 0; ended < len(addrs); {
		var slow, again <-chan time.Time
		if started < len(addrs) {
			addr := addrs[started]
			started++
			calls.Go(func() {
				v, err := f(ctx, addr)
				results <- result{v, addr, err}
			})
			slow = time.After(hedgeAfter)
		} else if errors.Is(err, errOldMetadata) {
			again = time.After(retry.OverdueAfter) // that broker catches up sooner than a hung one responds
		}
		select {
		case r := <-results:
			if r.err == nil || !retry.Judge(r.err).Again {
				return r.value, r.addr, r.err
			}
			ended, err = ended+1, r.err
		case <-slow:
		case <-again:
			return value, "", err
		}
	}
	return value, "", err
}

// A hedgeLimit lets at most three brokers work on a costly request, so that slowness does not multiply
// the load. The third place is for a broker that has passed a cheap probe, however many others hang.
type hedgeLimit struct {
	unprobed atomic.Int32
	last     chan struct{} // holds a token while the third place is taken
}

func (l *hedgeLimit) enter(ctx context.Context, probe func() error) (leave func(), _ error) {
	if l.unprobed.Add(1) <= 2 {
		return func() { l.unprobed.Add(-1) }, nil
	}
	l.unprobed.Add(-1)
	if err := probe(); err != nil {
		return nil, err
	}
	select {
	case l.last <- struct{}{}:
		return func() { <-l.last }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// fetch returns metadata that is at least as new as the cache. With rotate it
// starts at another broker than last time: one that is cut off from the
// cluster would name itself the leader for ever.
func (m *metadata) fetch(ctx context.Context, req *wire.MetadataRequest, rotate bool) (resp *wire.MetadataResponse, err error) {
	err = m.c.retry(ctx, func(ctx context.Context) (err error) {
		addrs := m.candidates()
		if rotate {
			addrs = m.rotate(addrs)
		}
		var addr string
		limit := hedgeLimit{last: make(chan struct{}, 1)}
		resp, addr, err = hedge(ctx, addrs, func(ctx context.Context, addr string) (*wire.MetadataResponse, error) {
			defer m.c.watch(ctx, addr, 0, nil)()
			if req.All || len(req.Topics) > 0 {
				probe := func() error { return m.exchange(ctx, addr, new(wire.MetadataRequest), new(wire.MetadataResponse)) }
				leave, err := limit.enter(ctx, probe)
				if err != nil {
					return nil, err
				}
				defer leave()
			}
			r := new(wire.MetadataResponse)
			if err := m.exchange(ctx, addr, req, r); err != nil {
				return nil, err
			}
			return r, m.checkIndex(r)
		})
		if err == nil {
			m.answered(addr)
		}
		return err
	})
	return resp, err
}

// describeCurrent briefly looks for a broker that is in contact with the controller.
func (m *metadata) describeCurrent(ctx context.Context, req *wire.DescribeTopicsRequest) ([]wire.TopicDescription, error) {
	ctx, cancel := context.WithTimeout(ctx, describePatience)
	defer cancel()
	if err := m.poll(ctx); err != nil { // for the addresses of the others
		return nil, err
	}
	addrs := m.candidates()
	results := make(chan *wire.DescribeTopicsResponse, len(addrs))
	var calls sync.WaitGroup
	for _, addr := range addrs {
		calls.Go(func() {
			if r := new(wire.DescribeTopicsResponse); m.exchange(ctx, addr, req, r) == nil && !r.Stale {
				m.answered(addr)
				results <- r
				cancel()
			}
		})
	}
	if calls.Wait(); len(results) == 0 {
		return nil, errOldMetadata
	}
	return (<-results).Topics, nil
}

// version returns the metadata index of the cache and its number of brokers.
func (m *metadata) version() (index wire.Offset, brokers int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.index, len(m.nodes)
}

// rotate starts addrs at the next live broker. It passes over bootstrap servers
// that the cluster does not list, which may be the very broker that hangs.
func (m *metadata) rotate(addrs []string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	live := slices.Collect(maps.Values(m.nodes))
	next := 1 + slices.IndexFunc(addrs[1:], func(a string) bool { return slices.Contains(live, a) })
	return slices.Concat(addrs[next:], addrs[:next])
}

// checkIndex rejects the response of a broker that lags behind the cache, in
// which a new topic would look deleted.
func (m *metadata) checkIndex(r *wire.MetadataResponse) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r.Index < 0 || r.Index >= m.index || len(m.nodes) == 1 && len(r.Nodes) == 1 {
		m.oldSince = time.Time{}
		return nil
	}
	if m.oldSince.IsZero() {
		m.oldSince = time.Now()
	}
	if time.Since(m.oldSince) < restoredAfter || r.Controller == wire.NoNode { // an isolated broker stays behind
		return errOldMetadata
	}
	return nil
}

// watch guards an admin request to addr until stop is called. Once the response
// is overdue it shows in LastError, and the connection is closed as soon as
// replaced, which may be nil, reports that another broker has taken over. takes is
// the time that the broker is meant to spend on it.
func (c *Client) watch(ctx context.Context, addr string, takes time.Duration, replaced func(context.Context) bool) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(takes+retry.OverdueAfter, func() {
		cause := c.meta.noResponse(addr)
		c.causes.set(&cause, cause)
		defer c.causes.set(&cause, nil)
		for ctx.Err() == nil {
			if replaced != nil && replaced(ctx) && ctx.Err() == nil {
				c.conns.drop(addr)
				return
			}
			task.Sleep(ctx, retry.PollInterval)
		}
	})
	return func() { timer.Stop(); cancel() }
}

// fenced polls the metadata and reports whether the cluster has given up the
// broker that is connected, or being dialled, at addr.
func (m *metadata) fenced(ctx context.Context, addr string) bool {
	if m.poll(ctx) != nil {
		return false
	}
	if conn := m.c.conns.ready(addr); conn != nil {
		_, listed := m.addr(conn.Hello().Node)
		return !listed && m.candidates()[0] != addr
	}
	return m.candidates()[0] != addr // nothing was sent yet, and another broker responds
}

// clearBackoff allows a new leader to be dialled at once.
func (s *conns) clearBackoff(leader wire.NodeID) {
	addr, _ := s.c.meta.addr(leader)
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.slots[addr]; k != nil {
		k.until = 0
	}
}

// drop closes the connection to addr or cancels its dial. Callbacks of its
// requests may run inside the call.
func (s *conns) drop(addr string) {
	s.mu.Lock()
	var conn *rpc.Conn
	if k := s.slots[addr]; k != nil {
		if conn = k.conn; k.cancelDial != nil {
			k.cancelDial()
		}
	}
	s.mu.Unlock()
	if conn != nil {
		conn.Close()
	}
}
