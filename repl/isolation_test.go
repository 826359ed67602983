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
