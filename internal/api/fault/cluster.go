package fault

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Cluster injects faults into running brokers. Each method waits until all live brokers
// show its effect, or ctx ends. It keeps no state and is safe for concurrent use.
type Cluster struct {
	Servers []string
	Options rpc.DialOptions
}

// Add injects f and returns it with its id. A fault on a group first waits for that to be stable.
func (c Cluster) Add(ctx context.Context, f Fault) (Fault, error) {
	if err := f.Check(); err != nil {
		return f, err
	}
	if f.Kind == Throttle {
		if _, err := c.State(ctx); err != nil { // records whether the one that it replaces has fired
			return f, err
		}
	}
	req := Request{Op: OpAdd, Token: rand.Text(), Fault: f}
	err := c.until(ctx, req, func(all []Status) error {
		added := newest(all).AddedBy(req.Token)
		if added == nil {
			return notYet("group %q has no members, or is still rebalancing", f.Name)
		}
		f = *added
		return nil
	})
	return f, err
}

// State returns the recent faults and the delay clock.
func (c Cluster) State(ctx context.Context) (*Status, error) { return c.do(ctx, Request{Op: OpStatus}) }

// Get returns a fault's current state.
func (c Cluster) Get(ctx context.Context, id int) (Fault, error) {
	s, err := c.State(ctx)
	if err != nil {
		return Fault{}, err
	}
	return s.byID(id)
}

func (s *State) byID(id int) (Fault, error) {
	if f := s.Find(func(f Fault) bool { return f.ID == id }); f != nil {
		return *f, nil
	}
	return Fault{}, invalid("there is no fault %d; the cluster remembers %d", id, maxFaults)
}

// Wait waits until a fault has fired.
func (c Cluster) Wait(ctx context.Context, id int) (f Fault, _ error) {
	err := c.until(ctx, Request{Op: OpStatus}, func(all []Status) (err error) {
		switch f, err = newest(all).byID(id); {
		case err != nil || f.Fired():
			return err
		case f.Cleared:
			return fmt.Errorf("%v was cleared before it fired", f)
		}
		return notYet("%v has not fired", f)
	})
	return f, err
}

// Clear lifts the throttle and disarms the lost commits.
func (c Cluster) Clear(ctx context.Context) error {
	_, err := c.State(ctx) // records whether the throttle has fired
	if err == nil {
		_, err = c.do(ctx, Request{Op: OpClear})
	}
	return err
}

// ResetClock returns the delay clock to the real time.
func (c Cluster) ResetClock(ctx context.Context) (*Status, error) {
	return c.step(ctx, Request{Op: OpResetClock, Token: rand.Text()})
}

func (c Cluster) step(ctx context.Context, req Request) (s *Status, _ error) {
	err := c.until(ctx, req, func(all []Status) error {
		if s = newest(all); s.Wall <= s.lastStep().At+clockSlack {
			return notYet("the clock has not moved")
		}
		return nil
	})
	return s, err
}

// AdvanceClock moves the delay clock, and waits until the records that are then due are delivered.
func (c Cluster) AdvanceClock(ctx context.Context, d time.Duration) (*Status, error) {
	if d < 0 || d > maxAhead {
		return nil, invalid("the clock advances by 0 to %d days, not %v", maxAhead/(24*time.Hour), d)
	}
	s, err := c.step(ctx, Request{Op: OpAdvance, Token: rand.Text(), Millis: (d + time.Millisecond - 1).Milliseconds()})
	if err != nil {
		return nil, err
	}
	ends := map[string]wire.Offset{}
	return s, c.until(ctx, Request{Op: OpRelease, Millis: s.DelayTime(s.Wall)}, func(all []Status) error { return delivered(all, ends) })
}

// delivered checks the brokers' Delays. ends keeps the first end reported for each delay
// partition, so that a steady producer cannot prolong the wait.
func delivered(all []Status, ends map[string]wire.Offset) error {
	served, due := 0, 0
	for _, s := range all {
		served, due = served+s.Delays.Served, due+s.Delays.Due
		for id, end := range s.Delays.Ends {
			if _, seen := ends[id]; !seen {
				ends[id] = end
			}
		}
	}
	for id, end := range ends {
		if !slices.ContainsFunc(all, func(s Status) bool { return s.Delays.Taken[id] >= end }) {
			due++
		}
	}
	if due > 0 || served < newest(all).Delays.Shards {
		return notYet("the clock has moved, but due records are not delivered; see teralog cluster health")
	}
	return nil
}

// Ready waits until n brokers are live and their replicas in sync.
func (c Cluster) Ready(ctx context.Context, n int) (s *Status, _ error) {
	err := c.until(ctx, Request{Op: OpStatus}, func(all []Status) error {
		for i := range all {
			if s = &all[i]; len(s.Live) < n || s.Lagging > 0 {
				return notYet("brokers %v are live, and %d of their replicas are out of sync", s.Live, s.Lagging)
			}
		}
		return nil
	})
	return s, err
}

// KillLeader kills the broker that leads a partition, and waits until it is fenced, which
// gives its partitions new leaders. It refuses to take the cluster's majority.
func (c Cluster) KillLeader(ctx context.Context, topic string, partition int32) (wire.NodeID, error) {
	s, err := c.Ready(ctx, 1) // or there might be no successor
	if err != nil {
		return wire.NoNode, err
	}
	leader, err := c.leader(ctx, topic, partition)
	if err != nil {
		return wire.NoNode, err
	}
	left := slices.DeleteFunc(slices.Clone(s.Voters), func(n wire.NodeID) bool { return n == leader.ID || !slices.Contains(s.Live, n) })
	if 2*len(left) <= len(s.Voters) {
		return wire.NoNode, invalid("killing broker %d would leave %d of %d, which is no majority; restart the killed brokers or run more", leader.ID, len(left), len(s.Voters))
	}
	m, err := c.metadata(ctx)
	if err != nil {
		return wire.NoNode, err
	}
	c.Servers = nil // the leader may have been the only one
	for _, n := range m.Nodes {
		c.Servers = append(c.Servers, n.Addr)
	}
	if _, err := c.ask(ctx, leader.Addr, Request{Op: OpKill}); errors.Is(err, wire.ErrNotSent) {
		return wire.NoNode, err
	}
	return leader.ID, c.until(ctx, Request{Op: OpStatus}, func(all []Status) error {
		if slices.ContainsFunc(all, func(now Status) bool { return now.Epochs[leader.ID] == s.Epochs[leader.ID] }) {
			return notYet("broker %d is not fenced", leader.ID)
		}
		return nil
	})
}

func (c Cluster) leader(ctx context.Context, topic string, partition int32) (none wire.NodeAddr, _ error) {
	m, err := c.metadata(ctx, topic)
	if err != nil {
		return none, err
	}
	if len(m.Topics) != 1 || m.Topics[0].Code != wire.CodeOK {
		return none, wire.Errorf(wire.CodeUnknownTopic, "there is no topic %q", topic)
	}
	partitions := m.Topics[0].Partitions
	if partition < 0 || int(partition) >= len(partitions) {
		return none, wire.Errorf(wire.CodeUnknownPartition, "topic %q has partitions 0 to %d, not %d", topic, len(partitions)-1, partition)
	}
	for _, n := range m.Nodes {
		if n.ID == partitions[partition].Leader {
			return n, nil
		}
	}
	return none, wire.Errorf(wire.CodeOffline, "%s/%d has no leader", topic, partition)
}

// Restart starts the brokers that are down, waits until they are in sync, and returns them.
func (c Cluster) Restart(ctx context.Context) ([]wire.NodeID, error) {
	s, err := c.State(ctx)
	if err != nil {
		return nil, err
	}
	for _, node := range s.Down {
		err := c.until(ctx, Request{Op: OpRestart, Node: node}, func(all []Status) error {
			if !slices.Contains(newest(all).Live, node) {
				return notYet("broker %d has not started", node)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	_, err = c.Ready(ctx, len(s.Live)+len(s.Down))
	return s.Down, err
}
