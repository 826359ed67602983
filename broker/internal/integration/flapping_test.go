package integration

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// anyTopic returns a topic, which may be internal, as broker 1 knows it.
func (r clusterRig) anyTopic(name string) *coord.Topic { return r.Broker(1).Image().AnyTopic(name) }

// changesDuring returns how often the leader or the ISR of a topic's first partition changes in d.
func (r clusterRig) changesDuring(topic string, d time.Duration) int32 {
	before := r.anyTopic(topic).States[0].PartitionEpoch
	time.Sleep(d)
	return r.anyTopic(topic).States[0].PartitionEpoch - before
}

// wantFinding requires a finding that names a topic's first partition, the cause and a command.
func (r clusterRig) wantFinding(kind, topic string, cause error) {
	r.t.Helper()
	h, err := r.client.Health(r.t.Context())
	r.ok(err)
	if !slices.ContainsFunc(h.Findings, func(f wire.Finding) bool {
		return f.Kind == kind && strings.Contains(f.Cause, topic+"/0") && strings.Contains(f.Cause, cause.Error()) && strings.Contains(f.Command, topic+"/0")
	}) {
		r.t.Errorf("no %s of %s/0 with %q among %+v", kind, topic, cause, h.Findings)
	}
}

func TestLeadershipRestsWhileNoReplicaOpens(t *testing.T) {
	testenv.Long(t)
	f := func(topic, minISR string, cause error) {
		t.Run(fmt.Sprint(topic, " ", minISR, " ", cause), func(t *testing.T) {
			withCluster(t, 3, func(r clusterRig) {
				for n := 1; n <= 3; n++ {
					r.Disk(n).Fail("open:/"+topic+"/partition-0000/", 0, cause)
				}
				_, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{Name: "t", Partitions: 1, Settings: []wire.Setting{{Key: "min.insync.replicas", Value: minISR}}})
				r.ok(err)
				time.Sleep(2 * time.Second)
				version := r.Broker(1).Image().Version()
				if n := r.changesDuring(topic, 25*time.Second); n > 0 || r.Broker(1).Image().Version() != version {
					r.t.Errorf("%d changes, %d metadata entries", n, r.Broker(1).Image().Version()-version)
				}
				r.wantFinding("replica_offline", topic, cause)

				// This replica is the last that the controller would try.
				eligible := r.anyTopic(topic).States[0].ELR
				healed, began := int(eligible[len(eligible)-1]), time.Now()
				r.Disk(healed).Heal()
				r.Await("the working replica leads", func() bool {
					_, err := r.Broker(healed).Set().Leader(wire.PartitionID{Topic: r.anyTopic(topic).ID})
					return err == nil
				})
				if d := time.Since(began); d > 13*time.Second {
					r.t.Errorf("it leads after %v", d)
				}
				for n := 1; n <= 3; n++ {
					r.Disk(n).Heal()
				}
				r.Await("all replicas are in sync", func() bool { return len(r.anyTopic(topic).States[0].ISR) == 3 })
				r.write("t", 0, 1)
			}, func(c *broker.Config, _ *broker.Env) { c.Audit = true })
		})
	}

	f("t", "2", syscall.EMFILE)
	f("t", "3", syscall.EMFILE) // two replicas are eligible
	f("@audit", "2", syscall.EMFILE)
	f("t", "2", syscall.EACCES)
}

// withUnreadableSegment runs f once replica 3 of the topic t needs a segment that
// the given ones of the in-sync replicas cannot open.
func withUnreadableSegment(t *testing.T, failing func(leader int) []int, f func(r clusterRig, leader int)) {
	withCluster(t, 3, func(r clusterRig) {
		_, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{Name: "t", Partitions: 1, Settings: []wire.Setting{{Key: "segment.bytes", Value: "1MiB"}}})
		r.ok(err)
		r.Stop(3)
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		for range 4 {
			_, err := p.Produce(r.t.Context(), client.Record{Topic: "t", Value: make([]byte, 400<<10)})
			r.ok(err)
		}
		r.Stop(1) // which closes the segment
		r.Stop(2)
		r.Restart(1, 2)
		r.awaitISR(1, "t", 2)
		leader := int(r.state(1, "t").Leader)
		for _, n := range failing(leader) {
			r.Disk(n).Fail("open:topics/t/partition-0000/00000000000000000000.log", 0, syscall.EACCES)
		}
		r.Restart(3)
		f(r, leader)
	})
}

func TestLeaderWithAnUnreadableSegmentHandsOver(t *testing.T) {
	withUnreadableSegment(t, func(leader int) []int { return []int{leader} }, func(r clusterRig, leader int) {
		time.Sleep(time.Second)
		if p := r.state(1, "t"); int(p.Leader) == leader || !p.InSync(3) {
			r.t.Errorf("node %d cannot read its log, but the state is %+v", leader, p)
		}
	})
}

func TestHandOversBackOffWhileNoReplicaReadsASegment(t *testing.T) {
	withUnreadableSegment(t, func(int) []int { return []int{1, 2} }, func(r clusterRig, _ int) {
		// Each replica hands over after 0, 10 and 30 s, and rejoins the ISR.
		if n := r.changesDuring("t", 50*time.Second); n > 16 {
			r.t.Errorf("%d changes", n)
		}
		r.wantFinding("segment_unreadable", "t", syscall.EACCES)
		r.Disk(3 - int(r.state(1, "t").Leader)).Heal()
		r.awaitISR(1, "t", 3)
	})
}

func TestBrokenLeaderGivesWayAcrossACutLink(t *testing.T) {
	var wall firewall
	withCluster(t, 3, func(r clusterRig) {
		controller := wire.NodeID(r.Broker(1).Quorum().Leader.ID)
		replicas := slices.DeleteFunc([]wire.NodeID{1, 2, 3}, func(n wire.NodeID) bool { return n == controller })
		for _, n := range replicas {
			r.Disk(int(n)).Fail("open:/t/partition-0000/", 0, syscall.EMFILE)
		}
		id, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{
			Name: "t", Placement: [][]wire.NodeID{replicas}, Settings: []wire.Setting{{Key: "min.insync.replicas", Value: "2"}},
		})
		r.ok(err)
		time.Sleep(2 * time.Second)
		state := r.anyTopic("t").States[0]
		broken, healed := int(state.Leader), int(state.ELR[0])
		wall.drop(func(from int, addr string) bool {
			return from == broken && addr == testcluster.PeerAddr(healed) || from == healed && addr == testcluster.PeerAddr(broken)
		})
		r.Disk(healed).Heal()
		r.Await("the working replica leads", func() bool {
			_, err := r.Broker(healed).Set().Leader(wire.PartitionID{Topic: id})
			return err == nil
		})
		if n := r.changesDuring("t", 12*time.Second); n > 0 {
			r.t.Errorf("%d further changes, want none", n)
		}
	}, wall.install)
}
