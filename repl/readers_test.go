package repl

import "testing"

func TestReadersGetTheHighWatermarkAtOnce(t *testing.T) {
	c := newCluster(t, Settings{})
	p := c.nodes[2].p
	write := func(what, want string) {
		t.Helper()
		c.requests = 0
		c.write(1, acksAll, 1)
		end := c.view(1).End
		c.want(what+": requests, and what each follower takes as uncommitted", []any{c.requests, end - c.view(2).Committed, end - c.view(3).Committed}, want)
	}
	c.write(1, acksAll, 1)
	write("without readers", "[2 1 1]")

	c.want("a follower", p.set.Follower(p.ID(), c.state.LeaderEpoch) == p, true)
	c.run(0)
	c.want("the high watermark for the first reader", c.view(2).Committed, 2)
	write("with readers", "[3 0 1]")

	c.run(int(readersLinger.Milliseconds()))
	c.write(1, acksAll, 1)
	write("after they left", "[2 1 1]")

	c.want("another epoch", p.set.Follower(p.ID(), c.state.LeaderEpoch+1) == nil, true)
	c.want("the leader", c.nodes[1].p.set.Follower(p.ID(), c.state.LeaderEpoch) == nil, true)
	p.set.SetStale(true)
	c.want("stale metadata", p.set.Follower(p.ID(), c.state.LeaderEpoch) == nil, true)
}
