package repl

import (
	"syscall"
	"testing"

	"github.com/teralog/teralog/wire"
)

// electBehindArchive elects node 2, which has three records of epoch 0, in epoch 1.
// Tiered storage ends at end, with a record of epoch.
func (c *cluster) electBehindArchive(end wire.Offset, epoch wire.Epoch, await bool) *Partition {
	c.write(1, acksAll, 3)
	c.isolate(2)
	config := &c.nodes[2].set.config
	config.AwaitArchive = await
	config.Archived = func(wire.PartitionID) (wire.Offset, wire.Epoch) { return end, epoch }
	c.elect(2, 1)
	c.run(0)
	return c.nodes[2].p
}

func TestNewLeaderContinuesTheArchive(t *testing.T) {
	f := func(end wire.Offset, epoch wire.Epoch, want string) {
		t.Helper()
		c := newCluster(t, Settings{})
		v := c.electBehindArchive(end, epoch, false).View()
		c.want("leading, start, end, quarantined", []any{v.Leading, v.Start, v.End, c.ranges(2, LogQuarantined)}, want)
	}

	f(2, 0, "[true 0 3 ]")
	f(2, wire.NoEpoch, "[true 0 3 ]")
	f(2, 1, "[true 2 2 0-3]") // the archive has another history
	f(5, 0, "[true 5 5 0-3]")
}

func TestNewLeaderAwaitsTheContinuationOfItsEpoch(t *testing.T) {
	c := newCluster(t, Settings{})
	p := c.electBehindArchive(5, 0, true)
	p.ContinueArchive(Continuation{Epoch: 0, End: 5})
	c.run(0)
	c.want("awaits in epochs 0 and 1, end", []any{p.AwaitsArchive(0), p.AwaitsArchive(1), p.View().End}, "[false true 3]")
	p.ContinueArchive(Continuation{Epoch: 1, End: 5})
	c.run(0)
	c.want("leading, end", []any{p.View().Leading, p.View().End}, "[true 5]")
}

func TestFailedRestartAtTheArchive(t *testing.T) {
	c := newCluster(t, Settings{})
	c.nodes[2].fs.Fail("open:log-restart", 1, syscall.EIO)
	v := c.electBehindArchive(5, 0, false).View()
	c.want("leading, error", []any{v.Leading, wire.CodeOf(v.Err)}, "[false OFFLINE]")
}
