package repl

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestWatch(t *testing.T) {
	c := newCluster(t, Settings{})
	n := c.nodes[1]
	w := n.set.Watch()
	f := func(when string, want int) {
		t.Helper()
		c.want(when, len(w.Take(nil, at(c.ms))), want)
	}

	f("at first", 1)
	c.write(1, wire.AcksAll, 3)
	c.run(60_000)
	f("after several changes", 1)
	c.run(60_000)
	f("while idle", 0)
	n.set.Notify(n.p)
	c.want("in another directory", len(w.Take(c.nodes[2].dir, at(c.ms))), 0)
	f("after Notify", 1)

	w.AddAt(n.p, at(c.ms+100).Wall)
	w.AddAt(n.p, at(c.ms+1000).Wall)
	c.run(950)
	f("before the deadline", 0)
	c.run(50)
	f("at the deadline", 1)
	w.AddAt(n.p, at(c.ms+1000).Wall)
	c.want("when the clock is set back", len(w.Take(nil, at(0))), 1)

	w.AddAt(n.p, 0)
	w.Add(n.p)
	c.must(n.set.Drop(testID))
	c.want("references to a dropped replica", len(w.queues[0].due)+w.queues[0].alarms.Len(), 0)
}
