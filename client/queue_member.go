package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/client/worker"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A queueMember keeps a worker in its group, and tells it its partitions and their leaders.
type queueMember struct {
	c      *Client
	o      GroupOptions
	id     string
	latest atomic.Pointer[queueAssignment] // nil before the join
	stale  chan struct{}                   // holds a token if a new view is wanted
	views  chan worker.View

	awaited atomic.Pointer[OpenTxnError] // what awaitEnd waits for, or nil
}

type queueAssignment struct {
	topics     []string
	partitions []wire.PartitionID
	rules      wire.QueueRules
}

func (m *queueMember) suspect() {
	select {
	case m.stale <- struct{}{}:
	default:
	}
}

func (m *queueMember) heartbeat(ctx context.Context, epoch int32, topics []string) (resp wire.QueueHeartbeatResponse, err error) {
	req := &wire.QueueHeartbeatRequest{Group: m.o.Group, Member: m.id, Client: m.c.o.Name, Epoch: epoch, Topics: topics}
	err = m.c.coordinators.ask(ctx, wire.GroupCoordinator, m.o.Group, req, &resp)
	return resp, err
}

// run sends heartbeats until ctx ends or the coordinator refuses the member for good.
func (m *queueMember) run(ctx context.Context) error {
	defer m.leave()
	sub, epoch := newSubscription(m.o.Topics, m.o.Pattern), int32(wire.JoinEpoch)
	var current queueAssignment
	for pause := time.Duration(0); task.Sleep(ctx, pause); {
		if err := sub.update(ctx, m.c.meta); err != nil {
			return err
		}
		if len(sub.topics) == 0 { // a member needs a topic
			m.leave()
			m.latest.Store(new(queueAssignment))
			epoch, pause = wire.JoinEpoch, patternInterval
			continue
		}
		var declared []string
		if epoch == wire.JoinEpoch || !slices.Equal(sub.topics, current.topics) {
			declared = sub.topics
		}
		resp, err := m.heartbeat(ctx, epoch, declared)
		if membershipLost(err) { // locks do not depend on it
			epoch, pause = wire.JoinEpoch, retry.PollInterval
			continue
		} else if err != nil {
			return err
		}
		epoch, pause = resp.Epoch, time.Duration(resp.IntervalMillis)*time.Millisecond
		current.topics, current.rules = sub.topics, resp.Rules
		if resp.HasAssignment {
			current.partitions = resp.Assignment
		}
		m.latest.Store(new(current))
		if resp.HasAssignment {
			m.c.observer.observe(Sample{Activity: ActivityAssign, Group: m.o.Group})
			m.suspect()
		}
	}
	return ctx.Err()
}

// leave spares the group the wait for the session timeout, which has the same effect.
func (m *queueMember) leave() {
	ctx, cancel := m.c.boundedBy(context.Background(), 3*time.Second)
	defer cancel()
	_, _ = m.heartbeat(ctx, wire.LeaveEpoch, nil)
}

// followLeaders sends views on demand, and also periodically: a leader that has missed
// its own replacement looks like one without records.
func (m *queueMember) followLeaders(ctx context.Context) error {
	for {
		select {
		case <-m.stale:
		case <-time.After(verifyEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
		a := m.latest.Load()
		if a == nil {
			continue
		}
		bounded, cancel := m.c.bounded(ctx)
		err := m.c.meta.poll(bounded, a.topics...)
		cancel()
		if err != nil && !retry.Judge(err).Again {
			return err
		}
		select {
		case m.views <- a.view(m.c.meta):
			task.Sleep(ctx, retry.PollInterval)
		case <-ctx.Done():
		}
	}
}

func (a *queueAssignment) view(meta *metadata) worker.View {
	v := worker.View{Rules: a.rules, Assigned: a.partitions, Topics: map[wire.TopicID]worker.Topic{}}
	for _, name := range a.topics {
		if t := meta.cached(name); t != nil {
			leaders := make([]wire.NodeID, len(t.parts))
			for i, p := range t.parts {
				leaders[i] = p.leader
			}
			v.Topics[t.id] = worker.Topic{Name: name, Leaders: leaders}
		}
	}
	return v
}
