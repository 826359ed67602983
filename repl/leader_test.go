package repl

import (
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func TestPositionsOfEarlierEpochsAreNoProgress(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	c.nodes[3].stale = true
	c.elect(1, 2, 3)
	c.run(100)
	c.want("may lack records that node 3 has", c.view(1).MayLack(0), true)

	c = newCluster(t, Settings{})
	c.nodes[1].p.leader.tracker.Followers[1].BrokerEpoch++ // as after a report of its next process
	c.want("write", c.write(1, acksAll, 1), "waiting")
}

func TestDrainWaitsForWritesWithOneAck(t *testing.T) {
	c := newCluster(t, Settings{})
	c.isolate(3)
	o, drained := c.write(1, acksOne, 1), false
	c.nodes[1].p.Drain(time.Second, func() { drained = true })
	c.run(0)
	c.want("write, drained", []any{o, drained}, "[0 false]")
}

func TestLeaderRestartsNoFollowerOfAnotherEpoch(t *testing.T) {
	c := newCluster(t, Settings{})
	for epoch, want := range []wire.Code{wire.CodeOutOfRange, wire.CodeStorageError} {
		res := peer.ReplicaResult{Code: wire.CodeStorageError}
		c.nodes[1].p.leader.Resolve(fetch.Miss{Code: wire.CodeOutOfRange, Epoch: wire.Epoch(epoch)}, &res, func() {})
		c.run(0)
		c.want("result", res.Code, want)
	}
}
