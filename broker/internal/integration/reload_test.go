package integration

import (
	"sync"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestAddDataDirWhileServing(t *testing.T) {
	dirs := []string{"data"}
	withCluster(t, 3, func(r clusterRig) {
		topic, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{Name: "a", Partitions: 1, Settings: []wire.Setting{{Key: "cleanup.policy", Value: "compact"}}})
		r.ok(err)
		id := wire.PartitionID{Topic: topic}
		var writing sync.WaitGroup
		writing.Go(func() { r.write("a", 0, 20) })
		if err := r.Broker(1).AddDataDirs(broker.Config{DataDirs: []string{"more", "data"}}); err == nil {
			r.t.Fatal("the metadata's directory changed")
		}
		dirs = []string{"data", "more"}
		for n := 1; n <= 3; n++ {
			b := r.Broker(n)
			r.ok(b.AddDataDirs(broker.Config{DataDirs: dirs}))
			r.ok(b.AddDataDirs(broker.Config{DataDirs: dirs}))
			r.Await("the controller knows it", func() bool { return len(b.Image().Broker(wire.NodeID(n)).Dirs) == 2 })
			move := wire.PartitionMove{ID: id, Dir: b.Image().Broker(wire.NodeID(n)).Dirs[1].ID}
			r.ok(r.Call(n, &wire.AlterClusterRequest{Action: wire.ClusterMove, Moves: []wire.PartitionMove{move}}, new(wire.AlterClusterResponse)))
			r.Await("the replica has a recovery point there", func() bool {
				p := b.Set().Replica(id)
				return p != nil && p.Dir().ID() == move.Dir && p.Dir().Known(id)
			})
		}
		writing.Wait()
		r.write("a", 20, 25)
		r.expect("a", 25)
		leader := int(r.state(1, "a").Leader)
		r.ok(r.Call(leader, &wire.PurgeRequest{ID: id}, new(wire.PurgeResponse)))
		r.ok(r.Call(leader, &wire.CompactRequest{ID: id, Target: 25}, new(wire.CompactResponse)))
		r.Await("it is compacted", func() bool { return r.Broker(leader).Set().Replica(id).View().Log.Cleaned() > 0 })
		r.Stop(1)
		r.CutPower(2)
		r.Kill(3)
		r.Restart()
		if r.awaitISR(1, "a", 3); !r.Broker(1).Clean() || r.Broker(1).Set().Replica(id).View().End != 25 {
			r.t.Fatal("the added directory was not closed cleanly with its records")
		}
	}, func(c *broker.Config, _ *broker.Env) { c.DataDirs = dirs })
}
