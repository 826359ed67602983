package coord

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A scene is a controller without Raft. Each command goes through its encoding,
// and each entry is replayed on a second image, which must stay the same.
type scene struct {
	t *testing.T
	*Image
	env    env
	upkeep upkeep
	disks  map[wire.NodeID]byte // changes with each wipe
	starts uint64
}

// p0 is partition 0 of the first topic.
var p0 = wire.PartitionID{Topic: 2000}

type nodes = []wire.NodeID

func newScene(t *testing.T, brokers int) *scene {
	s := &scene{t: t, Image: emptyImage, env: testEnv(), disks: map[wire.NodeID]byte{}}
	s.env.node, s.env.members.Voters = 99, []raft.Peer{{ID: 1}}
	s.do(RaiseLevel{feature.MinLevel})
	for n := range wire.NodeID(brokers) {
		s.restart(n+1, true)
	}
	return s
}

// replicated returns a scene in which p0 is on nodes 1, 2 and 3, in that order.
func replicated(t *testing.T, settings ...string) *scene {
	s := newScene(t, 3)
	s.do(CreateTopic{Name: "t", Partitions: 1, Settings: set(settings...)}, Reassign{Moves: []Move{{ID: p0, Replicas: nodes{1, 2, 3}}}})
	return s
}

func (s *scene) try(cmd Command) error {
	s.t.Helper()
	var err error
	if _, own := cmd.(*upkeep); !own {
		if cmd, err = ReadCommand(AppendCommand(nil, cmd)); err != nil {
			s.t.Fatal(err)
		}
	}
	before, p := state(s.Image), proposal{image: s.Image}
	if p.add(s.env, task{cmd: cmd}); !bytes.Equal(state(s.Image), before) {
		s.t.Fatalf("%+v changed a published image", cmd)
	}
	if p.draft != nil {
		follower := s.Image
		if s.version >= 0 {
			if follower, err = readImage(before); err != nil {
				s.t.Fatal(err)
			}
		}
		d := follower.edit()
		s.Image = &p.draft.Image
		if err := d.replayValue(s.version, joinEntry(p.count, p.changes)); err != nil || !bytes.Equal(state(&d.Image), state(s.Image)) ||
			!slices.Equal(slices.Collect(cow.Values(d.loads)), slices.Collect(cow.Values(s.loads))) {
			s.t.Fatalf("%+v replays to another state: %v", cmd, err)
		}
	}
	return p.answers[0].err
}

func (s *scene) do(cmds ...Command) {
	s.t.Helper()
	for _, cmd := range cmds {
		if err := s.try(cmd); err != nil {
			s.t.Fatalf("%T: %v", cmd, err)
		}
	}
}

func (s *scene) refuses(cmd Command, why string) {
	s.t.Helper()
	before := s.Image
	if err := s.try(cmd); err == nil || !strings.Contains(err.Error(), why) || s.Image != before {
		s.t.Fatalf("%+v: %v, want %q and no change", cmd, err, why)
	}
}

func (s *scene) epoch(n wire.NodeID) int64 {
	if b := s.Broker(n); b != nil {
		return b.Epoch
	}
	return 0
}

func (s *scene) dir(n wire.NodeID, which byte) wire.UUID {
	return wire.UUID{byte(n), s.disks[n], which}
}

func (s *scene) registration(n wire.NodeID, trusted bool) RegisterBroker {
	s.starts++
	c := RegisterBroker{Previous: s.epoch(n), Registration: Registration{Node: n, Incarnation: wire.UUID{1, byte(s.starts), byte(s.starts >> 8)},
		MaxLevel: MaxLevel, Rack: fmt.Sprint(n % 3), Dirs: []BrokerDir{{ID: s.dir(n, 0), Start: s.starts}, {ID: s.dir(n, 1)}}}}
	if !trusted {
		c.UntrustedDirs = []wire.UUID{s.dir(n, 0), s.dir(n, 1)}
	}
	return c
}

func (s *scene) restart(n wire.NodeID, trusted bool) {
	s.do(s.registration(n, trusted))
	s.do(UnfenceBroker{n, s.epoch(n)})
}

func (s *scene) fence(nodes ...wire.NodeID) {
	for _, n := range nodes {
		s.do(FenceBroker{Node: n, Epoch: s.epoch(n)})
	}
}

func (s *scene) propose(id wire.PartitionID, isr ...wire.NodeID) AlterISR {
	p := s.Partition(id)
	c := ISRChange{id, p.LeaderEpoch, p.PartitionEpoch, nil}
	for _, n := range isr {
		c.ISR = append(c.ISR, Member{n, s.epoch(n)})
	}
	return AlterISR{p.Leader, s.epoch(p.Leader), []ISRChange{c}}
}

func (s *scene) logEnd(n wire.NodeID, last wire.Epoch, end wire.Offset) Command {
	return ReportLogEnds{n, s.epoch(n), []LogEnd{{p0, s.Partition(p0).LeaderEpoch, last, end}}}
}

func (s *scene) pass(d time.Duration) {
	s.do(&s.upkeep)
	s.env.now.Mono += d
	s.env.now.Wall += d.Milliseconds()
	s.do(&s.upkeep)
}

// handOver ends the planned transfers, as leaders do once their followers have caught up.
func (s *scene) handOver() {
	for c := range s.Changes(nil) {
		if c.New.HandingOver() {
			s.do(s.propose(c.ID))
		}
	}
}

// catchUp brings every running replica into its ISR.
func (s *scene) catchUp() {
	for c := range s.Changes(nil) {
		if c.New.Leader != wire.NoNode {
			s.do(s.propose(c.ID, filter(c.New.Replicas, func(n wire.NodeID) bool { return s.Broker(n).Active() })...))
		}
	}
}

// expect compares p0's leader, ISR, ELR and last-known ELR.
func (s *scene) expect(want string) {
	s.t.Helper()
	p, sorted := s.Partition(p0), func(n nodes) nodes { return slices.Sorted(slices.Values(n)) }
	if got := fmt.Sprint(p.Leader, sorted(p.ISR), sorted(p.ELR), sorted(p.LastKnown)); got != want {
		s.t.Fatalf("the partition is %s, want %s", got, want)
	}
}

func TestElectionFromISRAndELR(t *testing.T) {
	s := replicated(t)
	s.fence(1)
	s.expect("2 [2 3] [] []")
	s.fence(2, 3)
	s.expect("-1 [] [2 3] []")
	s.restart(1, true) // it missed commits
	s.restart(3, false)
	s.expect("-1 [] [2] [3]")
	s.restart(2, true)
	s.expect("2 [2] [] [3]")
	s.catchUp()
	s.expect("2 [1 2 3] [] []")
}

func TestRestoredDirectoryIsNotTrusted(t *testing.T) {
	s := replicated(t)
	s.fence(1, 2, 3)
	restored := s.registration(2, true)
	restored.Dirs = s.Broker(2).Dirs // with the same start number
	s.do(restored)
	s.expect("-1 [] [3] [2]")
}

func TestLastKnownElection(t *testing.T) {
	s := replicated(t)
	s.fence(1, 2, 3)
	for n := range wire.NodeID(3) {
		s.restart(n+1, false)
	}
	s.do(s.logEnd(2, 0, 90), s.logEnd(3, 1, 70))
	s.restart(3, false) // voids its report
	s.do(s.logEnd(1, 1, 60))
	s.expect("-1 [] [] [2 3]")
	s.do(s.logEnd(3, 1, 50))
	s.expect("1 [1] [] [2 3]")
	if p := s.Partition(p0); p.LossEpoch != p.LeaderEpoch || p.LossOffset != 50 { // epoch 2 may have replaced the rest
		t.Fatalf("the loss is not reported: %+v", p)
	}
}

func TestUncleanElectionOnlyOnRequest(t *testing.T) {
	s := replicated(t, "min.insync.replicas=1")
	s.refuses(ElectUnclean{ID: p0}, "needs no election")
	s.fence(1, 2, 3)
	s.refuses(ElectUnclean{ID: p0}, "no replica of t/0 is running")
	s.disks[3]++
	s.restart(3, true)
	s.restart(1, true)
	s.do(s.logEnd(1, 0, 7))
	s.pass(time.Hour)
	s.expect("-1 [] [] [3]")
	s.do(ElectUnclean{ID: p0})
	s.expect("1 [1] [] []")
	s.pass(0) // gives node 3 a directory
	s.catchUp()
	s.expect("1 [1 3] [] []")
}

func TestStaleCommands(t *testing.T) {
	s := replicated(t)
	s.do(s.propose(p0, 1, 2))
	expand, register, fence := s.propose(p0, 1, 2, 3), s.registration(3, true), FenceBroker{Node: 3, Epoch: s.epoch(3)}
	s.restart(3, false)
	s.do(expand) // it caught up before the restart
	s.refuses(register, "CONFLICT")
	s.refuses(fence, "FENCED_EPOCH")
	s.expect("1 [1 2] [] []")

	expand = s.propose(p0, 1, 2, 3)
	s.fence(3)
	s.do(expand, UnfenceBroker{3, s.epoch(3)}, expand) // refused once, refused for good
	s.expect("1 [1 2] [] []")

	shrink := s.propose(p0, 1)
	s.do(TransferLeader{ID: p0, To: 2})
	s.handOver()
	s.do(shrink)
	s.expect("2 [1 2] [] []")
}

func TestLeaderPredictsAdmission(t *testing.T) {
	f := func(want bool, change func(*scene)) {
		t.Helper()
		s := replicated(t)
		s.do(s.propose(p0, 1, 2))
		expand, member := s.propose(p0, 1, 2, 3), Member{3, s.epoch(3)}
		change(s)
		predicted := s.MayJoinISR(p0, member)
		s.do(expand)
		if joined := s.Partition(p0).InSync(3); predicted != want || joined != want {
			t.Fatalf("predicted %t, joined %t, want %t", predicted, joined, want)
		}
	}

	f(true, func(s *scene) { s.do(SetFailedDirs{3, s.epoch(3), []wire.UUID{s.dir(3, 1)}}) }) // another disk
	f(false, func(s *scene) { s.do(SetFailedDirs{3, s.epoch(3), []wire.UUID{s.dir(3, 0)}}) })
	f(false, func(s *scene) { s.do(StopBroker{3, s.epoch(3)}) })
	f(false, func(s *scene) { s.fence(3) })
	f(false, func(s *scene) { s.restart(3, true) })
}

func TestLastLeaderStays(t *testing.T) {
	s := replicated(t)
	s.do(StopBroker{1, s.epoch(1)}, SetFailedDirs{2, s.epoch(2), []wire.UUID{s.dir(2, 0)}})
	s.expect("3 [3] [2] []")
	s.do(LeaveISR{Node: 3, Epoch: s.epoch(3), Partitions: []wire.PartitionID{p0}}, DrainBroker{Node: 3}, StopBroker{3, s.epoch(3)})
	s.expect("3 [3] [2] []")
	s.do(AlterTopic{ID: p0.Topic, Set: set("min.insync.replicas=3")})
	s.expect("3 [3] [] [2]")
}

func TestPreferredLeaderBacksOff(t *testing.T) {
	s := replicated(t)
	for _, delay := range []time.Duration{30 * time.Second, time.Minute, 2 * time.Minute} {
		s.restart(1, true)
		s.pass(0)
		s.catchUp()
		s.pass(delay - time.Second)
		s.handOver()
		s.expect("2 [1 2 3] [] []")
		s.pass(time.Second)
		s.handOver()
		s.expect("1 [1 2 3] [] []")
	}
}

// TestRandomCommands keeps a model of which replicas have every committed record.
// No command in any order may make another one a candidate without reporting loss.
func TestRandomCommands(t *testing.T) {
	seeds := 60
	if testenv.Quick() {
		seeds = 6
	}
	for seed := range seeds {
		s, rng := replicated(t), rand.New(rand.NewPCG(uint64(seed), 0))
		s.restart(4, true)
		s.restart(5, true)
		complete := nodes{1, 2, 3}
		for range 200 {
			old, n := s.Partition(p0), wire.NodeID(1+rng.IntN(5))
			cmd := s.randomCommand(rng, n)
			err := s.try(cmd)
			p := s.Partition(p0)
			switch c := cmd.(type) {
			case AlterISR:
				complete = with(complete, without(p.ISR, old.ISR...)...)
			case RegisterBroker:
				if err == nil && len(c.UntrustedDirs) > 0 {
					complete = without(complete, n)
				}
			}
			if complete = filter(complete, p.HasReplica); p.LossEpoch != old.LossEpoch {
				complete = nodes{p.Leader}
			}
			if !containsAll(complete, with(p.ISR, p.ELR...)) || p.LeaderEpoch < old.LeaderEpoch || p.Leader != old.Leader && p.Leader != wire.NoNode && p.LeaderEpoch == old.LeaderEpoch {
				t.Fatalf("seed %d: %T%+v made\n%+v of\n%+v; complete are %v", seed, cmd, cmd, p, old, complete)
			}
			if int64(len(p.ISR)) >= s.TopicByID(p0.Topic).Config.MinISR {
				complete = p.ISR // a record commits
			}
		}
	}
}

func (s *scene) randomCommand(rng *rand.Rand, n wire.NodeID) Command {
	p, epoch := s.Partition(p0), s.epoch(n)
	var some nodes
	for _, n := range rng.Perm(5)[:rng.IntN(5)] {
		some = append(some, wire.NodeID(n+1))
	}
	if rng.IntN(60) == 0 {
		s.disks[n]++
		return s.registration(n, false)
	}
	s.env.now.Mono += time.Second
	expand, unfence := s.propose(p0, with(p.ISR, n)...), UnfenceBroker{n, epoch}
	cmds := []Command{
		expand, expand, expand, expand, unfence, unfence, unfence, unfence, unfence, &s.upkeep, &s.upkeep, s.propose(p0, without(p.ISR, n)...),
		s.registration(n, true), s.registration(n, false), FenceBroker{Node: n, Epoch: epoch}, StopBroker{n, epoch * int64(rng.IntN(2))},
		SetFailedDirs{n, epoch, []wire.UUID{s.dir(n, byte(rng.IntN(6)))}}, LeaveISR{Node: n, Epoch: epoch, Partitions: []wire.PartitionID{p0}, Untrusted: rng.IntN(4) == 0},
		s.logEnd(n, 0, wire.Offset(rng.IntN(9))), s.logEnd(n, 0, 3), ElectUnclean{ID: p0}, TransferLeader{ID: p0, To: n},
		Reassign{Moves: []Move{{ID: p0, Replicas: some}}}, Reassign{Moves: []Move{{ID: p0, Replicas: some}, {ID: p0, Dir: s.dir(n, 1)}, {ID: p0, Replicas: p.ISR}}},
		EndDirMove{n, epoch, p0, p.PartitionEpoch, s.dir(n, 1), false}, DrainBroker{Node: n, Undo: rng.IntN(4) > 0}, DecommissionBroker{Node: n + wire.NodeID(rng.IntN(9))},
		AlterTopic{ID: p0.Topic, Replication: int16(len(some)), Set: set(fmt.Sprint("min.insync.replicas=", 1+rng.IntN(3)))},
		AddPartitions{ID: p0.Topic, Total: 2}, SetVoters{Nodes: some},
	}
	crashed, drained := s.registration(n, true), s.propose(p0)
	crashed.Unclean = true
	log := LogRange{End: -1}
	if slices.Contains(p.ELR, n) {
		log.End = wire.Offset(rng.IntN(3))
	}
	offer := OfferLogs{n, epoch, []LogOffer{{p0, p.LeaderEpoch, log}}}
	dispute := DisputeLeaders{n, epoch, []Dispute{{ID: p0, LeaderEpoch: p.LeaderEpoch}}}
	late := OfferLogs{n, epoch, []LogOffer{LateOffer(p0, p.LeaderEpoch)}}
	cmds = append(cmds, crashed, drained, drained, offer, offer, offer, offer, dispute, late)
	return cmds[rng.IntN(len(cmds))]
}

func TestBrokenLeadersDoNotAlternate(t *testing.T) {
	s := replicated(t, "min.insync.replicas=3")
	s.do(s.propose(p0, 1))
	for _, broken := range (nodes{1, 2}) {
		s.do(LeaveISR{Node: broken, Epoch: s.epoch(broken), Partitions: []wire.PartitionID{p0}})
	}
	if p := s.Partition(p0); p.Leader != 3 {
		t.Fatalf("the working replica does not lead: %+v", p)
	}
}

// A partition that was never able to commit survives the loss of its first leader.
func TestPartitionsCreatedWhileBrokersAreDown(t *testing.T) {
	for minISR, want := range map[string]wire.NodeID{"1": wire.NoNode, "2": 2} {
		s := newScene(t, 3)
		s.fence(2, 3)
		s.do(CreateTopic{Name: "t", Partitions: 1, Replication: 3, Settings: set(keyMinISR + "=" + minISR)})
		s.do(AddPartitions{ID: p0.Topic, Total: 2})
		s.fence(1)
		s.restart(2, true)
		for n, p := range s.Topic("t").States {
			if p.Leader != want {
				t.Errorf("min.insync.replicas=%s: partition %d has leader %d, want %d", minISR, n, p.Leader, want)
			}
		}
	}
}

func TestDirectoryMoveEndsWithItsTarget(t *testing.T) {
	for _, lost := range []string{"", "target", "both"} {
		s := replicated(t)
		target := slices.IndexFunc(s.Broker(2).Dirs, func(d BrokerDir) bool { return !slices.Contains(s.Partition(p0).Dirs, d.ID) })
		s.do(Reassign{Moves: []Move{{ID: p0, Dir: s.Broker(2).Dirs[target].ID}}})
		restart := s.registration(2, true)
		for n := range restart.Dirs {
			if lost == "both" || lost == "target" && n == target {
				restart.Dirs[n].ID = wire.UUID{0xff, byte(n)}
			}
		}
		if s.do(restart); s.Partition(p0).Moving() != (lost == "") {
			t.Errorf("lost %q: %+v", lost, *s.Partition(p0))
		}
	}
}

// A lone candidate must get the chance to wait for the absent replicas.
func TestOffersEndWhenACandidateLeaves(t *testing.T) {
	for _, arrivesFirst := range []bool{true, false} {
		s := replicated(t)
		s.do(RaiseLevel{Level: MaxLevel})
		s.fence(3, 2, 1)
		for _, n := range (nodes{1, 2}) {
			crashed := s.registration(n, true)
			crashed.Unclean = true
			s.do(crashed)
			s.do(UnfenceBroker{Node: n, Epoch: s.epoch(n)})
		}
		offer := func() OfferLogs {
			return OfferLogs{1, s.epoch(1), []LogOffer{{ID: p0, LeaderEpoch: s.Partition(p0).LeaderEpoch}}}
		}
		earlier := offer()
		if arrivesFirst {
			s.do(earlier)
		}
		s.fence(2)
		s.do(earlier) // delayed, or repeated
		if p := s.Partition(p0); !p.AwaitsOffer(1) {
			t.Fatalf("the earlier offer has counted: %+v", *p)
		}
		s.do(offer())
		if p := s.Partition(p0); p.Leader != 1 || !p.LeaderUnverified() {
			t.Fatalf("want node 1 as an unverified leader: %+v", *p)
		}
	}
}

func TestUnreadableReplicaVouchesForNoOther(t *testing.T) {
	for end, want := range map[wire.Offset]int{5: 2, -1: 1} {
		s := replicated(t)
		s.do(RaiseLevel{Level: MaxLevel})
		s.fence(3, 2, 1)
		for _, n := range (nodes{1, 2, 3}) {
			crashed := s.registration(n, true)
			crashed.Unclean = true
			s.do(crashed)
			s.do(UnfenceBroker{Node: n, Epoch: s.epoch(n)})
		}
		epoch := s.Partition(p0).LeaderEpoch
		s.do(OfferLogs{1, s.epoch(1), []LogOffer{{p0, epoch, LogRange{End: 5}}}}, OfferLogs{2, s.epoch(2), []LogOffer{{p0, epoch, LogRange{End: end}}}})
		if _, got := s.EligibleOffer(s.Partition(p0)); got != want {
			t.Errorf("with a second log that ends at %d, %d replicas count; want %d", end, got, want)
		}
	}
}

func TestOnlyALateOfferRepeatsTheElection(t *testing.T) {
	s := replicated(t)
	s.fence(3, 2, 1)
	returns := func(n wire.NodeID) {
		crashed := s.registration(n, true)
		crashed.Unclean = true
		s.do(crashed)
		s.do(UnfenceBroker{Node: n, Epoch: s.epoch(n)})
	}
	offer := func(n wire.NodeID, end wire.Offset) OfferLogs {
		return OfferLogs{n, s.epoch(n), []LogOffer{{p0, s.Partition(p0).LeaderEpoch, LogRange{End: end}}}}
	}
	late := func(n wire.NodeID) OfferLogs {
		return OfferLogs{n, s.epoch(n), []LogOffer{LateOffer(p0, s.Partition(p0).LeaderEpoch)}}
	}
	returns(1)
	first := offer(1, 5)
	s.do(first, first)
	s.do(late(2)) // while it is fenced
	s.expect("1 [1] [2] []")
	returns(2)
	s.do(late(2), late(2)) // the duplicate must not take the place of its offer
	s.do(offer(1, 5), offer(2, 9))
	s.expect("2 [2] [1] []")
	s.do(s.propose(p0, 1, 2))
	s.do(late(1)) // the leader may have committed
	s.expect("2 [1 2] [] []")
}
