package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// inRacks starts an audited cluster with one broker for each letter. w is a witness.
func inRacks(t *testing.T, racks string) clusterRig {
	c := testcluster.Start(t, len(racks), func(c *broker.Config, _ *broker.Env) {
		c.Rack, c.Audit = string(racks[c.Node-1]), true
		c.Witness = c.Rack == "w"
	})
	time.Sleep(time.Second)
	return connectTo(t, c, c.Addrs()...)
}

func (r clusterRig) setMinRacks(racks string) {
	r.t.Helper()
	set := []wire.Setting{{Key: coord.KeyMinRacks, Value: racks}}
	r.ok(r.client.Operator().AlterTopicDefaults(r.t.Context(), client.TopicChange{Set: set}))
}

func (r clusterRig) wantRackFindings(want ...string) {
	r.t.Helper()
	h, err := r.client.Health(r.t.Context())
	r.ok(err)
	var got []string
	for _, f := range h.Findings {
		if strings.Contains(f.Kind, "rack") {
			got = append(got, f.Kind)
		}
	}
	slices.Sort(got)
	if !slices.Equal(slices.Compact(got), want) {
		r.t.Fatalf("got the findings %+v, want %v", h.Findings, want)
	}
}

func (r clusterRig) wantOutage(o client.Outage, quorum bool, want client.OutageEffect) {
	r.t.Helper()
	f, err := r.client.Operator().PredictOutage(r.t.Context(), o)
	r.ok(err)
	var got client.OutageEffect
	for _, p := range f.Stopped {
		if p.Topic == "t" {
			got = p.Effect
		}
	}
	if f.Quorum != quorum || got != want {
		r.t.Errorf("without %v: got quorum %t and %q, want %t and %q", o, f.Quorum, got, quorum, want)
	}
}

func TestRunningOnOneSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := inRacks(t, "aabbw")
		r.create("t", 1, 0)
		r.wantRackFindings("rack_records")
		r.setMinRacks("2")
		for n := 1; n <= 5; n++ { // a rolling restart stops nothing
			r.wantOutage(client.Outage{Nodes: []wire.NodeID{wire.NodeID(n)}}, true, "")
			r.Stop(n)
			r.write("t", n-1, n)
			r.Restart(n)
			r.awaitISR(n, "t", 4)
		}
		time.Sleep(time.Second)
		r.wantRackFindings()
		r.wantOutage(client.Outage{Racks: []string{"b"}}, true, client.OutageBelowMinRacks)
		r.wantOutage(client.Outage{Racks: []string{"b", "w"}}, false, client.OutageNoFailover)

		r.Kill(3)
		r.Kill(4)
		time.Sleep(3 * time.Second)
		r.wantRackFindings("rack_quorum", "under_min_racks")
		p, err := r.client.NewProducer(client.ProducerOptions{DeliveryTimeout: time.Second})
		r.ok(err)
		defer p.Close()
		if _, err = p.Produce(t.Context(), client.Record{Topic: "t"}); !errors.Is(err, wire.CodeNotEnoughReplicas) {
			t.Fatalf("a write to one site: got %v, want NOT_ENOUGH_REPLICAS", err)
		}
		audited := func() wire.Offset {
			time.Sleep(3 * time.Second)
			leader := r.Broker(int(r.anyTopic("@audit").States[0].Leader))
			return leader.Set().Replica(wire.PartitionID{Topic: coord.AuditTopic}).View().Committed
		}
		before := audited()
		r.create("meanwhile", 1, 0)
		blocked := audited()
		r.setMinRacks("1")
		if got := fmt.Sprint(blocked-before, audited()-before); got != "0 2" {
			t.Errorf("new audit records before and after the lowering: got %s, want 0 2", got)
		}
		r.write("t", 5, 10)
		r.wantOutage(client.Outage{Racks: []string{"a"}}, false, client.OutageOffline)

		r.setMinRacks("2") // too early: the records are still on one site
		r.wantRackFindings("rack_quorum", "rack_records", "under_min_racks")
		r.Restart(3, 4)
		time.Sleep(3 * time.Second)
		r.wantRackFindings()
		r.expect("t", 10)
	})
}

func TestLopsidedRacksAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := inRacks(t, "aab")
		r.create("t", 1, 3)
		r.wantRackFindings("rack_quorum", "rack_records")
		r.wantOutage(client.Outage{Racks: []string{"b"}}, true, "")
		r.ok(r.client.AlterTopic(t.Context(), "t", client.TopicChange{Set: []wire.Setting{{Key: "min.insync.replicas", Value: "3"}}}))
		r.wantOutage(client.Outage{Racks: []string{"b"}}, true, client.OutageBelowMinISR)
		_, err := r.client.Operator().PredictOutage(t.Context(), client.Outage{Racks: []string{"c"}})
		r.wantError(err, `no rack "c"`)
	})
}

func TestRaisingMinRacksWaitsForTheLeaders(t *testing.T) {
	for name, action := range map[string]wire.AlterTopicRequest{"default": {Action: wire.TopicSetDefaults}, "topic": {Name: "t"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := inRacks(t, "abc")
				r.create("t", 3, 3)
				controller := int(r.Broker(1).Quorum().Leader.ID)
				late := controller%3 + 1
				r.freeze(late, 2*time.Second, vfs.OpSync)
				action.Request, action.Set = wire.UUID{1}, []wire.Setting{{Key: coord.KeyMinRacks, Value: "2"}}
				r.Await("the change succeeds", func() bool { return r.Call(controller, &action, new(wire.AlterTopicResponse)) == nil })
				if got := r.Broker(late).Image().Topic("t").Config.MinRacks; got != 2 {
					t.Errorf("node %d leads with min.insync.racks=%d, want 2", late, got)
				}
			})
		})
	}
}

// Both the client's retry and the user's next attempt find the value stored already.
func TestClusterFileConfirmsMinRacks(t *testing.T) {
	testenv.Medium(t)
	for _, section := range []string{"defaults", "topic t"} {
		t.Run(section, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := inRacks(t, "abcab")
				_, err := r.client.CreateTopic(t.Context(), client.TopicSpec{Name: "t", Partitions: 1, Placement: [][]wire.NodeID{{3, 4}}})
				r.ok(err)
				r.Kill(3)
				r.Kill(4)
				r.Await("t has no leader", func() bool { return r.state(1, "t").Leader == wire.NoNode })
				apply := func() error {
					plan, err := r.client.Operator().Plan(t.Context(), client.ClusterFile{Text: []byte("[" + section + "]\nmin.insync.racks = 2\n")})
					r.ok(err)
					return r.client.Operator().Apply(t.Context(), plan, nil)
				}
				r.wantError(apply(), "may not be in force")
				r.wantError(apply(), "may not be in force")
				r.Restart(3)
				r.Restart(4)
				r.Await("the file is applied", func() bool { return apply() == nil })
			})
		})
	}
}
