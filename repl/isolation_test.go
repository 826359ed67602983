package repl

import "testing"

func TestSuspension(t *testing.T) {
	c := newCluster(t, Settings{})
	leader := c.nodes[1].set
	leader.SetStale(true)
	c.want("with followers", c.write(1, acksAll, 1), 0)

	c.isolate(1)
	waiting := c.write(1, acksAll, 1)
	c.run(2500)
	c.want("a waiting write", waiting, "TIMEOUT")
	c.want("a new write", c.write(1, acksOne, 1), "NOT_LEADER")

	leader.SetStale(false)
	c.want("with a controller", c.write(1, acksOne, 1), 2)
}

func TestStaleLeaderDeletesOnlyWhileItsISRFollows(t *testing.T) {
	f := func(change func(*cluster), want string) {
		t.Helper()
		c := newCluster(t, Settings{})
		c.write(1, acksAll, 2)
		change(c)
		c.run(0)
		c.nodes[1].set.SetStale(true)
		o := c.trim(1)
		c.run(4000)
		c.want("trim", o, want)
	}

	f(func(*cluster) {}, "1")
	f(func(c *cluster) { c.isolate(3); c.run(2500) }, "NOT_LEADER")
	f(func(c *cluster) { c.nodes[3].stale = true; c.elect(1, 2, 3) }, "NOT_LEADER")
}

func TestFollowersOfAnotherEpochDoNotPreventSuspension(t *testing.T) {
	c := newCluster(t, Settings{})
	c.nodes[1].stale = true
	c.nodes[1].set.SetStale(true)
	c.elect(1, 2, 3)
	c.run(0)
	c.want("write", c.write(1, acksOne, 1), "NOT_LEADER")
}
