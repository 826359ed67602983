package integration

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A slow network makes a cut last as long as a large one does.
func TestCutsCompleteWhileLeadersChange(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 3, func(c *broker.Config, _ *broker.Env) { c.Rack = fmt.Sprint(c.Node) })
		b := newSite(t, network, store, "b", 1)
		var topics []string
		for n := range 80 {
			topics = append(topics, fmt.Sprint("orders-", n))
			a.create(topics[n], 1)
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		watch := func(what string, seconds int) {
			network.SetDelay(20 * time.Millisecond)
			defer network.SetDelay(0)
			var oldest int64
			for range seconds {
				time.Sleep(time.Second)
				oldest = max(oldest, b.status("dr").Cut.AgeMillis)
			}
			t.Logf("%s, the cut was up to %d ms old", what, oldest)
			b.want("it was below 6 s", oldest < 6000, true)
		}
		for n := 1; n <= 3; n++ {
			a.Stop(n)
			watch("after a stop", 7)
			a.Restart(n)
			watch("after a start", 7)
		}
		watch("while leaders returned together", 30)

		// A broker with much to copy catches up partition by partition. A new leader.rack starts the same timer.
		leader := func(topic string) wire.NodeID { return a.Broker(1).Image().Topic(topic).States[0].Leader }
		next := map[string]wire.NodeID{}
		for _, topic := range topics {
			next[topic] = leader(topic)%3 + 1
			a.set(topic, "leader.rack", fmt.Sprint(next[topic]))
			time.Sleep(200 * time.Millisecond)
		}
		watch("while leaders returned one by one", 40)
		for _, topic := range topics {
			a.want("leader of "+topic, leader(topic), next[topic])
		}
	})
}
