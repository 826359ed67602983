package coord

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestVotersGrowAndShrink(t *testing.T) {
	r := newRig(t, 1, Options{SnapshotEvery: 4})
	for key := range 12 { // a snapshot of several chunks
		r.do(1, Put{Ops: []Op{{Table: "t", Key: string(rune('a' + key)), Value: make([]byte, 30_000)}}})
	}
	r.join(2)
	r.awaitVoters(1)
	r.join(3)
	r.awaitVoters(1, 2, 3)
	r.join(4)
	r.join(5)
	r.awaitVoters(1, 2, 3)
	r.do(5, SetVoters{Nodes: []wire.NodeID{3, 4, 5}})
	r.awaitVoters(3, 4, 5)
	r.join(6)                            // through observers
	r.do(1, DecommissionBroker{Node: 4}) // node 1 goes on as an observer
	r.await("the removal", func() bool { return r.coords[4].Image().Broker(4) == nil })
	r.awaitVoters(1, 3, 5)
}

func TestWipedVoterIsReplaced(t *testing.T) {
	r := newRig(t, 3, Options{SnapshotEvery: 4})
	r.do(1, create("a", 1))
	for n := range wire.NodeID(3) {
		r.join(n + 1)
		r.awaitVoters(1, 2, 3)
	}
	if r.coords[3].Image().Topic("a") == nil {
		t.Fatal("the topic is lost")
	}
}

func TestRestoredVoterCatchesUp(t *testing.T) {
	r := newRig(t, 3, Options{})
	leader := r.controller()
	follower := leader%3 + 1
	backup := r.disks[follower].Clone()
	r.do(follower, create("a", 1))
	r.disks[follower] = backup
	r.start(follower)
	r.awaitVoters(1, 2, 3)
	r.kill(leader)
	r.do(follower, create("b", 1)) // it counts towards a majority again
}

func TestProducerIDsAfterRestore(t *testing.T) {
	r := newRig(t, 1, Options{})
	backup := r.disks[1].Clone()
	first := r.do(1, AllocateProducers{Count: 1000}).First
	r.disks[1] = backup
	r.start(1)
	if again := r.do(1, AllocateProducers{Count: 1000}).First; max(first-again, again-first) < 1000 {
		t.Fatalf("the blocks at %d and %d overlap", first, again)
	}
}

func TestFastElection(t *testing.T) {
	for late := range 4 { // ticks between the two reports
		r := newRig(t, 3, Options{})
		dead := r.controller()
		r.kill(dead)
		survivors, ticks := r.running(), 0
		survivors[0].PeerDown(dead)
		took := r.await("a controller", func() bool {
			if ticks++; ticks == late+1 {
				survivors[1].PeerDown(dead)
			}
			return r.controller() != wire.NoNode
		})
		if took > time.Duration(late+2)*TickInterval {
			t.Errorf("with the second report %d ticks late, the election took %v", late, took)
		}
	}
}

func TestFalsePeerDown(t *testing.T) {
	r := newRig(t, 3, Options{})
	leader, until := r.controller(), r.now.Mono+2*time.Second
	term := r.coords[leader].Status().Term
	r.await("two seconds", func() bool {
		r.coords[leader%3+1].PeerDown(leader)
		return r.now.Mono > until
	})
	if s := r.coords[leader].Status(); !s.Leads || s.Term != term {
		t.Fatalf("one node deposed the controller: %+v", s)
	}
}

func TestFencingPassesAFullQueue(t *testing.T) {
	r := newRig(t, 1, Options{Queue: 2})
	c := r.coords[1]
	put := Put{Ops: []Op{{Table: "t"}}}
	os := submit(c, put, put, put, FenceBroker{Node: 1, Epoch: c.Image().Broker(1).Epoch})
	r.await("the writes", func() bool { return os[1].told > 0 })
	if wire.CodeOf(os[2].err) != wire.CodeBusy || os[3].err != nil || os[3].result.Offset >= os[0].result.Offset {
		t.Fatalf("first write %+v, third %+v, fencing %+v", os[0], os[2], os[3])
	}
}

func TestLeavingVoterWaitsForItsSuccessor(t *testing.T) {
	for _, returns := range []bool{true, false} {
		r := newRig(t, 3, Options{})
		r.join(4)
		r.awaitVoters(1, 2, 3)
		r.do(1, FenceBroker{Node: 4, Epoch: r.coords[1].Image().Broker(4).Epoch})
		r.do(1, DecommissionBroker{Node: 3})
		until := r.now.Mono + 10*time.Second
		r.await("ten seconds", func() bool { return r.now.Mono >= until })
		if voters := r.coords[1].Voters(); len(voters) != 3 {
			t.Fatalf("the voters are %v", voters)
		}
		r.join(2) // so a lost disk is survived
		if returns {
			r.join(4)
			r.awaitVoters(1, 2, 4)
		} else {
			r.do(1, DecommissionBroker{Node: 4})
			r.awaitVoters(1, 2)
		}
		r.await("the removal", func() bool { return r.coords[1].Image().Broker(3) == nil })
	}
}

func TestTwoVotersLeaveWithOneSuccessorUp(t *testing.T) {
	r := newRig(t, 3, Options{})
	r.join(4)
	r.join(5)
	r.do(3, SetVoters{Nodes: []wire.NodeID{1, 2, 3}})
	for _, n := range []wire.NodeID{4, 5} {
		r.do(3, FenceBroker{Node: n, Epoch: r.coords[3].Image().Broker(n).Epoch})
	}
	r.do(3, DecommissionBroker{Node: 1})
	r.do(3, DecommissionBroker{Node: 2})
	r.do(3, FenceBroker{Node: 1, Epoch: r.coords[3].Image().Broker(1).Epoch})
	r.join(4)
	r.await("the removal", func() bool { return r.coords[3].Image().Broker(1) == nil })
	r.awaitVoters(2, 3, 4)
	r.join(5)
	r.awaitVoters(3, 4, 5)
}
