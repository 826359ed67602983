package integration

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// createOn creates a topic with one partition of that size.
func (r *adminRig) createOn(name string, bytes int, replicas ...wire.NodeID) {
	_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: name, Partitions: 1, Placement: [][]wire.NodeID{replicas}})
	r.must(err)
	p, value := r.producer(), make([]byte, 256<<10)
	rand.Read(value)
	for range bytes / len(value) {
		_, err := p.Produce(r.ctx, client.Record{Topic: name, Value: value})
		r.must(err)
	}
}

// trickle writes small records to the topics until stop is called.
func (r *adminRig) trickle(topics ...string) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var writers sync.WaitGroup
	for _, name := range topics {
		p := r.producer()
		writers.Go(func() {
			for ctx.Err() == nil {
				p.Produce(ctx, client.Record{Topic: name, Value: []byte("v")})
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

// TestReplacementsFollowLoad takes node 3 away. Its replica can go to 4 or 5, of which one is loaded.
func TestReplacementsFollowLoad(t *testing.T) {
	testenv.Long(t)
	f := func(name string, busy bool, remove func(*adminRig)) {
		for _, loaded := range []wire.NodeID{4, 5} {
			t.Run(name, func(t *testing.T) {
				withAdminRig(t, 3, func(r *adminRig) {
					r.Join()
					r.Join()
					r.settle(5)
					other := 4 + 5 - loaded
					r.createOn("moved", 1<<20, 2, 3)
					r.createOn("empty", 0, other)
					if busy {
						r.createOn("load", 0, loaded)
						defer r.trickle("load", "moved")()
					} else {
						r.createOn("load", 4<<20, loaded)
					}
					remove(r)
					replicas := func() []wire.NodeID { return r.Broker(2).Image().Topic("moved").States[0].Replicas }
					r.Await("the replica has moved", func() bool { return !slices.Contains(replicas(), 3) })
					if !slices.Equal(replicas(), []wire.NodeID{2, other}) {
						r.t.Errorf("the replicas are %v, although node %d is loaded", replicas(), loaded)
					}
				}, func(c *broker.Config, _ *broker.Env) {
					c.HealAfter = 3 * time.Second
					if c.Node == 1 {
						c.Pool = "other"
					}
				})
			})
		}
	}
	decommission := func(r *adminRig) { r.must(r.c.DecommissionNode(r.ctx, 3, false)) }
	kill := func(r *adminRig) { r.Kill(3) }
	f("decommission by size", false, decommission)
	f("decommission by traffic", true, decommission)
	f("healing by size", false, kill)
	f("healing by traffic", true, kill)
}

func TestDecommissionMovesWhatTheHealerLeaves(t *testing.T) {
	testenv.Long(t)
	withAdminRig(t, 4, func(r *adminRig) {
		r.settle(4)
		r.createOn("a", 0, 1, 2, 4)
		r.must(r.c.DrainNode(r.ctx, 3)) // the healer gives it nothing
		r.must(r.c.DecommissionNode(r.ctx, 4, false))
		time.Sleep(6 * time.Second)
		if p := r.Broker(1).Image().Topic("a").States[0]; !p.HasReplica(3) {
			r.t.Fatalf("the partition is %+v", p)
		}
		r.settle(3)
	})
}

func TestImbalanceWarningComesAndGoes(t *testing.T) {
	testenv.Long(t)
	withAdminRig(t, 3, func(r *adminRig) {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Hour)
		defer cancel()
		r.ctx = ctx
		f := func(after time.Duration, want bool) {
			r.t.Helper()
			time.Sleep(after)
			report, err := r.c.Health(r.ctx)
			r.must(err)
			if slices.ContainsFunc(report.Findings, func(f wire.Finding) bool { return f.Kind == "imbalance" }) != want {
				r.t.Fatalf("findings %+v; want an imbalance: %t", report.Findings, want)
			}
		}
		r.create(9, 1)
		r.moveTo(r.partitions(adminTopic), 1)
		f(29*time.Minute, false)
		f(4*time.Minute, true)
		r.rebalance(3)
		f(time.Minute+2*time.Second, false)
	})
}

func TestThrottledRebalanceEnds(t *testing.T) {
	testenv.Long(t)
	withAdminRig(t, 3, func(r *adminRig) {
		plan := func() []wire.PartitionMove { return client.PlanRebalance(r.settle(4).Nodes, r.partitions("")) }
		r.create(12, 3)
		r.fillPartitions(12, 128<<10)
		r.Join()
		r.must(r.c.SetMoveThrottle(r.ctx, 16<<10))
		r.must(r.c.MovePartitions(r.ctx, plan(), false))
		time.Sleep(10 * time.Second)
		if grown, waiting := r.copying(4); len(grown) != 4 || waiting != 5 {
			r.t.Fatalf("of nine new replicas %v copy, and %d wait", grown, waiting)
		}
		if second := plan(); len(second) > 0 {
			r.t.Fatalf("a second plan has the moves %v", second)
		}
	})
}
