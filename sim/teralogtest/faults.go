package teralogtest

import (
	"context"
	"time"

	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/wire"
)

// KillLeader ends the broker that leads a partition, as SIGKILL would, and returns its id
// once the others have taken over. It stays down until Restart. A majority must remain.
func (c *Cluster) KillLeader(topic string, partition int32) (killed wire.NodeID) {
	c.t.Helper()
	c.must("KillLeader", func(ctx context.Context) (err error) {
		killed, err = c.faults.KillLeader(ctx, topic, partition)
		return err
	})
	return killed
}

// Restart starts the killed brokers with their data, and waits until they are in sync.
func (c *Cluster) Restart() {
	c.t.Helper()
	c.must("Restart", func(ctx context.Context) error {
		_, err := c.faults.Restart(ctx)
		return err
	})
}

// LoseOffsetCommit lets the next offset commit of a group succeed, and closes its connection
// instead of responding. "" stands for any group. Each call loses one response. For offsets
// that are part of a transaction, use LoseTxnCommit.
func (c *Cluster) LoseOffsetCommit(group string) *Fault {
	c.t.Helper()
	return c.add("LoseOffsetCommit", fault.Fault{Kind: fault.LoseOffsetCommit, Name: group})
}

// LoseTxnCommit is LoseOffsetCommit for the next commit with a transactional id.
func (c *Cluster) LoseTxnCommit(txnID string) *Fault {
	c.t.Helper()
	return c.add("LoseTxnCommit", fault.Fault{Kind: fault.LoseTxnCommit, Name: txnID})
}

// Rebalance waits until a group has members and is stable, and then revokes their partitions
// and assigns them again. Members can commit first. Kafka's classic members rejoin, and keep
// their partitions if their assignor is cooperative. The fault has fired when the rebalance
// is over, for which the members must keep polling.
func (c *Cluster) Rebalance(group string) *Fault {
	c.t.Helper()
	return c.add("Rebalance", fault.Fault{Kind: fault.Rebalance, Name: group})
}

// ExpireSessions is like Rebalance, but removes the members as a long pause would. They
// cannot commit, so uncommitted records are delivered again once they have rejoined.
func (c *Cluster) ExpireSessions(group string) *Fault {
	c.t.Helper()
	return c.add("ExpireSessions", fault.Fault{Kind: fault.ExpireSessions, Name: group})
}

// Throttle limits the writes, and separately the fetches, of each client name on each broker
// until Clear. It allows a burst of one second, and has fired once a client was told to wait.
func (c *Cluster) Throttle(bytesPerSecond int64) *Fault {
	c.t.Helper()
	return c.add("Throttle", fault.Fault{Kind: fault.Throttle, Rate: bytesPerSecond})
}

// Clear lifts the throttle, and disarms the lost commits that have not fired.
func (c *Cluster) Clear() {
	c.t.Helper()
	c.must("Clear", c.faults.Clear)
}

// AdvanceClock moves the clock by which delayed records fall due, waits until the due ones are
// in their partitions, and returns that clock's time. d may be 0. Timestamps, sessions,
// transaction timeouts and retention keep the real time.
func (c *Cluster) AdvanceClock(d time.Duration) (now time.Time) {
	c.t.Helper()
	c.must("AdvanceClock", func(ctx context.Context) error {
		s, err := c.faults.AdvanceClock(ctx, d)
		if err == nil {
			now = time.UnixMilli(s.DelayTime(s.Wall))
		}
		return err
	})
	return now
}

// A Fault is an injected fault that fires when a client meets it. The cluster remembers the last 32.
type Fault struct {
	c     *Cluster
	state fault.Fault
}

func (c *Cluster) add(method string, spec fault.Fault) *Fault {
	c.t.Helper()
	f := &Fault{c: c}
	c.must(method, func(ctx context.Context) (err error) {
		f.state, err = c.faults.Add(ctx, spec)
		return err
	})
	return f
}

// Wait waits until the fault has fired.
func (f *Fault) Wait() {
	f.c.t.Helper()
	f.refresh("Wait", f.c.faults.Wait)
}

// Fired reports whether the fault has fired.
func (f *Fault) Fired() bool {
	f.c.t.Helper()
	f.refresh("Fired", f.c.faults.Get)
	return f.state.Fired()
}

func (f *Fault) refresh(method string, get func(context.Context, int) (fault.Fault, error)) {
	f.c.t.Helper()
	if !f.state.Fired() {
		f.c.must(method, func(ctx context.Context) (err error) {
			f.state, err = get(ctx, f.state.ID)
			return err
		})
	}
}
