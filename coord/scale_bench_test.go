package coord

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// BenchmarkController runs three real voters against simulated brokers, which
// register, pull every entry and propose ISR changes. One goroutine does the work
// of all voters in turn. Disks are in memory and the network has no delay, so add
// one fsync and two round trips to each time. The rolling restart covers a tenth
// of the brokers, at most 50. Run it with -benchtime 1x.
func BenchmarkController(b *testing.B) {
	for _, size := range []struct{ brokers, topics int }{{100, 200}, {1000, 2000}} {
		b.Run(fmt.Sprintf("brokers=%d/partitions=%d", size.brokers, 100*size.topics), func(b *testing.B) {
			for b.Loop() {
				figures := measureController(b, size.brokers, size.topics, 100)
				for unit, value := range figures {
					b.ReportMetric(value, unit)
				}
			}
		})
	}
}

func TestControllerWithManyBrokers(t *testing.T) { measureController(t, 70, 7, 30) }

// A fleet is a rig with simulated brokers. Those from node 4 on have no Coord.
type fleet struct {
	*rig
	pulled map[wire.NodeID]raft.Index
}

func (f *fleet) image() *Image { return f.coords[f.controller()].Image() }

// follow keeps a pull of broker n in flight.
func (f *fleet) follow(n wire.NodeID, leader raft.Peer) {
	request := raft.Message{Kind: raft.SnapshotReply, Cluster: raft.UUID{1}, From: raft.Peer{ID: raft.NodeID(n)}, To: leader, Index: f.pulled[n]}
	f.pull(n%3+1, raft.AppendMessage(nil, &request), func(response []byte, err error) {
		if m, _ := raft.DecodeMessage(response); err == nil && f.pulled != nil {
			f.pulled[n] = max(m.Index+raft.Index(len(m.Entries)), m.Snapshot.Index)
			f.follow(n, m.From)
		}
	})
}

// rejoin restarts broker n, and has the leaders add it to the ISRs that it was in before.
func (f *fleet) rejoin(n wire.NodeID, before *Image) {
	f.enrol(f.controller(), n)
	image, changes := f.image(), map[wire.NodeID][]ISRChange{}
	for c := range image.Changes(before) {
		change := ISRChange{c.ID, c.New.LeaderEpoch, c.New.PartitionEpoch, nil}
		for _, node := range c.New.Replicas {
			change.ISR = append(change.ISR, Member{node, image.Broker(node).Epoch})
		}
		changes[c.New.Leader] = append(changes[c.New.Leader], change)
	}
	var cmds []Command
	for _, leader := range slices.Sorted(maps.Keys(changes)) {
		cmds = append(cmds, AlterISR{leader, image.Broker(leader).Epoch, changes[leader]})
	}
	f.do(f.controller(), cmds...)
}

func millis(f func()) float64 {
	began := time.Now()
	f()
	return time.Since(began).Seconds() * 1e3
}

func heapMiB() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

func measureController(t testing.TB, brokers, topics int, partitions int32) map[string]float64 {
	empty, figures := heapMiB(), map[string]float64{}
	f := &fleet{newRig(t, 3, Options{}), map[wire.NodeID]raft.Index{}}
	for n := wire.NodeID(4); int(n) <= brokers; n++ {
		f.dirs[n] = f.uuid()
		f.enrol(1, n)
	}
	figures["create-ms/topic"] = millis(func() {
		for n := range topics {
			f.do(1, CreateTopic{Name: fmt.Sprint("topic-", n), Partitions: partitions})
		}
	}) / float64(topics)
	for n := wire.NodeID(4); int(n) <= brokers; n++ {
		f.pulled[n] = raft.Index(f.image().Version() + 1)
		f.follow(n, raft.Peer{})
	}
	figures["broker-loss-worst-ms"] = f.loseBrokers(10)
	f.pulled = nil // a thousand copies of each entry would dominate the rest
	restarts := min(brokers/10, 50)
	figures["rolling-restart-ms/broker"] = millis(func() {
		for _, b := range f.image().Brokers()[:restarts] {
			before := f.image()
			f.do(f.controller(), StopBroker{b.Node, b.Epoch})
			f.rejoin(b.Node, before)
		}
	}) / float64(restarts)
	for c := range f.image().Changes(nil) {
		if c.New.UnderReplicated() {
			t.Fatalf("after the rolling restart, %v is %+v", c.ID, c.New)
		}
	}
	figures["heap-with-disk-MiB/voter"] = (heapMiB() - empty) / 3
	figures["snapshot-ms"] = millis(func() { figures["snapshot-MiB"] = float64(len(state(f.image()))) / (1 << 20) })
	dead := f.controller()
	figures["controller-failover-ms"] = f.failOver()
	figures["voter-start-ms"] = millis(func() {
		f.start(dead)
		f.do(dead, Barrier{})
	})
	return figures
}

// loseBrokers returns the longest time from a fencing until every broker has the
// new leaders.
func (f *fleet) loseBrokers(count int) (worst float64) {
	for _, b := range f.image().Brokers()[3:][:count] {
		before := f.image()
		worst = max(worst, millis(func() { f.do(f.controller(), FenceBroker{Node: b.Node, Epoch: b.Epoch}) }))
		after := f.image()
		if before.Load(b.Node).Leaders == 0 || after.Load(b.Node).Leaders+after.Load(wire.NoNode).Leaders > 0 {
			f.t.Fatalf("node %d had %+v and has %+v", b.Node, before.Load(b.Node), after.Load(b.Node))
		}
		for n, index := range f.pulled {
			if wire.Offset(index) <= after.Version() {
				f.t.Fatalf("node %d has entry %d of %d", n, index, after.Version()+1)
			}
		}
		f.rejoin(b.Node, before)
	}
	return worst
}

// failOver kills the controller and returns the time, working or waiting for
// timers, from its detection until its partitions have new leaders.
func (f *fleet) failOver() float64 {
	dead, began := f.image().Broker(f.controller()), f.now.Mono
	f.kill(dead.Node)
	working := millis(func() {
		for _, c := range f.running() {
			c.PeerDown(dead.Node)
		}
		f.await("a controller", func() bool { return f.controller() != wire.NoNode })
		f.do(f.controller(), FenceBroker{Node: dead.Node, Epoch: dead.Epoch})
	})
	return working + (f.now.Mono-began).Seconds()*1e3
}
