package clustersim

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// quiet plays a scenario on three brokers with one idle partition.
func quiet(t *testing.T, settings []string, f func(s scenario), configure ...func(*broker.Config, *broker.Env)) {
	t.Helper()
	c := newCluster(1, nil)
	c.configure = append(c.configure, configure...)
	r := c.play(func() {
		c.found(3, 3)
		h := &history{c: c, refused: map[batchID]bool{}}
		c.await("the topic", func(done func()) {
			c.createTopic("t", 1, settings, func(topic wire.TopicID) { h.id.Topic = topic; done() })
		})
		s := scenario{c, &producer{history: h}}
		s.pass(time.Second)
		f(s)
	})
	if r.Violation != "" {
		t.Fatal(r.Last)
	}
}

func (s scenario) write(number uint32, acks int8) {
	s.await("a write", func(done func()) {
		id := batchID{0, number}
		s.producer.produce(s.newClient(), id, s.producer.encode(id, 0, 0), acks, func(r wire.ProduceResult) {
			if done(); r.Code != wire.CodeOK {
				s.Violate("batch %d: %v", number, r.Code)
			}
		})
	})
}

func (s scenario) useCoordinators(kinds ...wire.CoordinatorKind) {
	s.await("the coordinators", func(done func()) { s.newClient().createCoordinators(kinds, done) })
	s.settle(time.Minute, s.unhealthy)
}

func (s scenario) askShard(topic wire.TopicID, key string, req, resp wire.Message) {
	s.await("a coordinator's response", func(done func()) {
		s.newClient().askShard(topic, key, req, resp, func(err error) { s.expect(err); done() })
	})
}

func (s scenario) fetchOffset(group string) wire.FetchedOffset {
	resp := new(wire.OffsetFetchResponse)
	s.askShard(coord.GroupsTopic, group, &wire.OffsetFetchRequest{Group: group, Partitions: []wire.PartitionID{s.producer.id}, Stable: true}, resp)
	return resp.Offsets[0]
}

// dropInFlight loses the responses that are on their way to another broker.
func (n *node) dropInFlight(to *node) {
	for _, k := range n.process.conns {
		if k.owner == to.process {
			k.asOwner(k.Close)
		}
	}
}

// abandonEpoch leaves the newest epoch on a replica that led for a moment and is down.
// Older records that it lacks, up to offset 7, are committed afterwards.
func (s scenario) abandonEpoch() {
	id, first := s.producer.id, s.leader()
	brief, other := s.node(s.state().Replicas[1]), s.node(s.state().Replicas[2])
	s.write(3, wire.AcksAll)
	s.net.cut(first.id, brief.id, 200*time.Millisecond)
	s.write(5, wire.AcksLeader)
	s.write(8, wire.AcksLeader)
	s.pass(20 * time.Millisecond)
	s.net.hold = holdReplication(brief, time.Hour)
	first.dropInFlight(brief)
	first.crash(false)
	s.within(10*time.Second, "the shorter follower leads", func() bool { return s.state().Leader == brief.id })
	s.pass(150 * time.Millisecond)
	s.write(6, wire.AcksLeader)
	s.within(0, "it lacks the tail", func() bool { return brief.view(id).End < 7 })
	s.pass(1500 * time.Millisecond)
	brief.crash(false)
	s.net.hold = nil
	first.start()
	durable := func(n *node) bool { v := n.view(id); return v != nil && min(v.Committed, v.Flushed) == 7 }
	s.within(30*time.Second, "the tail is committed and flushed", func() bool { return durable(first) && durable(other) })
}

func TestBlackoutKeepsFlushedCommittedRecords(t *testing.T) {
	quiet(t, nil, func(s scenario) {
		id := s.producer.id
		s.abandonEpoch()
		s.blackouts = true
		s.faults.blackOut(nil)
		s.within(time.Minute, "an election", func() bool { return s.state().LossEpoch > 0 && s.unsettled() == "" })
		s.within(0, "no loss below offset 7", func() bool { return s.state().LossOffset == 7 && len(s.logs.readLog(id)) == 3 })
	})
}

// damageCompactedLeader compacts only the leader's replica, and flips a bit in it.
func (s scenario) damageCompactedLeader(id wire.PartitionID) *node {
	n := s.losses.leaderOf(s.image.Partition(id))
	n.compact(id)
	s.within(10*time.Second, "it is compacted", func() bool { return n.view(id).Log.Cleaned() == n.view(id).End })
	at, _ := s.faults.pickSpot(n, id)
	s.expect(n.fs.FlipBit(at.file, at.off+at.size-1, 0))
	s.faults.rotten = n
	return n
}

func TestRepairStartsCompaction(t *testing.T) {
	for _, policy := range []string{"compact", "delete"} {
		quiet(t, []string{"cleanup.policy=compact"}, func(s scenario) {
			s.write(1, wire.AcksAll)
			n := s.damageCompactedLeader(s.producer.id)
			s.await("the new policy", func(done func()) {
				req := &wire.AlterTopicRequest{Request: s.newID(), Name: "t", Set: []wire.Setting{{Key: "cleanup.policy", Value: policy}}}
				s.newClient().insist(req, new(wire.AlterTopicResponse), func(err error) { s.expect(err); done() })
			})
			s.within(0, "damage", func() bool { return s.logs.scrub() != "" })
			s.leadershipLeaves(n, 2*time.Second)
			s.settle(15*time.Second, s.unsettled)
		})
	}
}

func TestDamagedCoordinatorLogIsRepaired(t *testing.T) {
	for _, followerDown := range []bool{false, true} { // then the ISR cannot spare the leader
		quiet(t, nil, func(s scenario) {
			s.useCoordinators(wire.GroupCoordinator)
			req := &wire.OffsetCommitRequest{Group: "g", Offsets: []wire.GroupOffset{{ID: s.producer.id, Offset: 7}}}
			s.askShard(coord.GroupsTopic, "g", req, new(wire.OffsetCommitResponse))
			n := s.damageCompactedLeader(s.shardOf(coord.GroupsTopic, "g"))
			if followerDown {
				s.after(n, 1).crash(false)
				s.pass(time.Second)
			}
			s.within(0, "damage", func() bool { return s.logs.scrub() != "" })
			s.settle(15*time.Second, s.logs.scrub)
			s.within(0, "the offset", func() bool { return s.fetchOffset("g").Offset == 7 })
		})
	}
}

// stage opens a transaction with offset 7 of group g and a delayed record.
func (s scenario) stage() wire.TxnProducer {
	id, claim := s.producer.id, new(wire.InitTxnResponse)
	s.askShard(coord.TransactionsTopic, "x", &wire.InitTxnRequest{TimeoutMillis: 600_000, Producer: wire.TxnProducer{TxnID: "x", ID: wire.NoProducer}}, claim)
	s.askShard(coord.GroupsTopic, "g", &wire.TxnOffsetCommitRequest{Producer: claim.Producer, Member: wire.GroupMember{Group: "g"},
		Offsets: []wire.GroupOffset{{ID: id, Offset: 7}}}, new(wire.TxnOffsetCommitResponse))
	s.askShard(coord.DelaysTopic, id.String(), &wire.ScheduleRequest{Session: wire.DelaySession{ID: s.newID()}, Txn: claim.Producer,
		Times: []wire.DelayTime{{Millis: s.Now.Wall}}, Batch: s.keyedBatch(wire.BuilderOptions{Topic: id.Topic}, []byte("v"))}, new(wire.ScheduleResponse))
	return claim.Producer
}

func (s scenario) expectStagedOutcome(offset wire.Offset, released int) {
	s.newClient().awaitReleases(s.producer.id.Topic, 1)
	s.within(10*time.Second, "a stable offset", func() bool { o := s.fetchOffset("g"); return o.Code == wire.CodeOK && o.Offset == offset })
	s.within(0, "the delayed record follows the outcome", func() bool { return len(s.logs.readLog(s.producer.id)) == released })
}

func TestForgottenTransactionReleasesStagedEntries(t *testing.T) {
	quiet(t, nil, func(s scenario) {
		s.useCoordinators(wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator)
		s.node(3).crash(false)
		s.stage()
		s.faults.forfeited = coord.TransactionsTopic
		s.node(2).crash(false)
		s.faults.loseTopic(s.node(1), s.faults.forfeited)
		s.node(1).start()
		s.node(3).start()
		s.faults.electUnclean(s.newClient())
		s.expectStagedOutcome(-1, 0)
	})
}

func TestSlowTransactionKeepsStagedEntries(t *testing.T) {
	quiet(t, nil, func(s scenario) {
		s.useCoordinators(wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator)
		p := s.stage()
		s.pass(10 * time.Second)
		s.askShard(coord.TransactionsTopic, p.TxnID, &wire.EndTxnRequest{Producer: p, Commit: true}, new(wire.EndTxnResponse))
		s.expectStagedOutcome(7, 1)
	})
}

func TestFailbackFencesOutdatedCoordinator(t *testing.T) {
	testenv.Medium(t)
	for _, seed := range []uint64{1, 5} {
		c := newCluster(seed, nil)
		w := newMirroring(c).(*mirroring)
		w.forced, c.workloads = true, []workload{w}
		if r := c.play(func() { c.found(3, 3); c.Run(c.Now.Mono + time.Second) }); r.Violation != "" {
			t.Errorf("seed %d: %s", seed, r.Violation)
		}
	}
}

// Skipping the record instead would leave a hole in every replica.
func TestLastReplicaWithDamagedTailHandsOver(t *testing.T) {
	quiet(t, []string{"flush=sync"}, func(s scenario) {
		n, id := s.leader(), s.producer.id
		s.after(n, 1).crash(false)
		s.within(5*time.Second, "an ISR of two", func() bool { return len(s.state().ISR) == 2 })
		s.after(n, 2).process.stop()
		s.within(5*time.Second, "an ISR of one", func() bool { return len(s.state().ISR) == 1 })
		s.faults.isolateFor(s.after(n, 2), 12*time.Second) // the eligible replica returns last
		s.write(1, wire.AcksLeader)
		at, _ := s.faults.pickSpot(n, id)
		s.write(2, wire.AcksLeader)
		s.pass(3 * time.Second) // for a recovery point beyond the damage
		n.crash(false)          // in the next epoch, a follower needs the record to join the ISR
		n.start()
		s.expect(n.fs.FlipBit(at.file, at.off+at.size-1, 0))
		s.faults.rotten = n
		s.after(n, 1).start()
		s.settle(30*time.Second, s.unsettled)
	})
}

func TestSeekReturnsOnlyAfterAnUncleanElection(t *testing.T) {
	quiet(t, nil, func(s scenario) {
		w := newHTTPScripts(s.cluster).(*httpScripts)
		w.id = s.producer.id
		s.await("the coordinators", func(done func()) { w.router.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator}, done) })
		seek := func() wire.Offset {
			last := w.sought
			s.within(time.Minute, "a seek", func() bool {
				if w.sought == last {
					w.seek()
				}
				return w.sought != last
			})
			return w.sought
		}
		first := seek()
		s.faults.forfeited = coord.GroupsTopic
		s.node(1).crash(false)
		s.pass(3 * time.Second)
		seek()
		s.within(0, "the second seek must hold", func() bool { return !w.mayHold(first) })
		s.node(2).crash(false)
		s.faults.loseTopic(s.node(3), coord.GroupsTopic)
		s.node(1).start()
		s.node(3).start()
		s.faults.electUnclean(s.newClient())
		s.within(time.Minute, "the loss is reported", func() bool { return w.mayHold(first) })
		s.node(2).start()
		s.await("the offset", w.checkOffset)
	})
}
