package coord

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestISRChangeNeedsTheCurrentEpochs(t *testing.T) {
	s := replicated(t)
	ahead, deposed := s.propose(p0, 1), s.propose(p0, 1)
	ahead.Changes[0].PartitionEpoch++
	s.refuses(ahead, "newer metadata")
	deposed.Changes[0].LeaderEpoch--
	s.do(deposed)
	s.expect("1 [1 2 3] [] []")
}

func TestLogEndCountsOnlyInItsOwnElection(t *testing.T) {
	s := replicated(t)
	delayed := s.Partition(p0).LeaderEpoch
	s.fence(1, 2, 3)
	s.restartAll(false)
	s.do(s.logEnd(2, 0, 50), s.logEnd(3, 0, 50), ReportLogEnds{1, s.epoch(1), []LogEnd{{p0, delayed, 0, 10}}})
	s.expect("-1 [] [] [2 3]")
	s.do(s.logEnd(1, s.Partition(p0).LeaderEpoch, 60))
	s.equal(s.Partition(p0).LossOffset, 60) // no later leader can have replaced its tail
}

func TestOffersAndDisputesCountOnlyInTheirLeaderEpoch(t *testing.T) {
	s := replicated(t)
	s.do(RaiseLevel{MaxLevel})
	delayed := s.Partition(p0).LeaderEpoch
	s.fence(1)
	s.do(DisputeLeaders{3, s.epoch(3), []Dispute{{ID: p0, LeaderEpoch: delayed}}})
	s.expect("2 [2 3] [] []")

	s.fence(2, 3)
	for _, n := range (nodes{1, 2, 3}) {
		crashed := s.registration(n, true)
		crashed.Unclean = true
		s.do(crashed)
		s.do(UnfenceBroker{n, s.epoch(n)})
	}
	current := s.Partition(p0).LeaderEpoch
	s.do(OfferLogs{2, s.epoch(2), []LogOffer{{p0, current, LogRange{End: 5}}}})
	s.do(OfferLogs{3, s.epoch(3), []LogOffer{{p0, delayed, LogRange{End: 1}}}})
	_, count := s.EligibleOffer(s.Partition(p0))
	s.equal(count, 0)

	p := *s.Partition(p0)
	p.offers = []offer{{1, LogRange{End: 5}}, {2, LogRange{End: 5}}, {3, LogRange{End: -1}}}
	_, count = s.EligibleOffer(&p)
	s.equal(count, 1) // node 1 is not eligible, and vouches for no other
}

func TestDelayedCommandEndsNoLaterDirectoryMove(t *testing.T) {
	s := replicated(t)
	from, _ := s.Partition(p0).Dir(2)
	to := s.dir(2, 1-from[2])
	move := Reassign{Moves: []Move{{ID: p0, Dir: to}}}
	s.do(move)
	delayed := EndDirMove{2, s.epoch(2), p0, s.Partition(p0).PartitionEpoch, to, false}
	s.do(Reassign{Moves: []Move{{ID: p0, Dir: from}}}, move, delayed)
	dir, _ := s.Partition(p0).Dir(2)
	s.equal(dir, from)
}

func TestReplacedMoveKeepsTheOnlyCompleteReplica(t *testing.T) {
	for _, othersInSync := range []bool{true, false} {
		s := replicated(t, "min.insync.replicas=1")
		s.restart(4, true)
		s.restart(5, true)
		s.do(moveTo(4, 5))
		s.do(s.propose(p0, 1, 2, 3, 4))
		if !othersInSync {
			s.fence(1, 2, 3)
		}
		s.do(moveTo(1, 2, 5))
		s.equal(s.Partition(p0).HasReplica(4), !othersInSync)
	}
}

// A partition that was offline may come from a backup, and must not repeat the epochs since then.
func TestLeaderEpochsFollowTheTopicsAge(t *testing.T) {
	floor := epochFloor(time.Hour.Milliseconds())
	s := replicated(t)
	s.fence(1, 2, 3)
	s.pass(time.Hour)
	s.restart(3, true)
	s.equal(s.Partition(p0).LeaderEpoch, floor)
}

func TestFounderMustRegisterFirst(t *testing.T) {
	newScene(t, 0).refuses(UnfenceBroker{Node: 1}, wire.CodeFencedEpoch.Error())
}

// The successor has an entry that it does not yet know as committed.
func TestNewControllerAppliesItsLogBeforeItDecides(t *testing.T) {
	r := newRig(t, 3, Options{})
	old := r.controller()
	first := submit(r.coords[old], AllocateProducers{Count: 1})[0]
	for turns := 0; first.told == 0; turns++ {
		r.running()[turns%3].Turn(r.now)
	}
	r.kill(old)
	for turns := 0; r.controller() == wire.NoNode; turns++ {
		c := r.running()[turns%2]
		c.Tick()
		c.Turn(r.now)
	}
	second := r.do(r.controller(), AllocateProducers{Count: 1})
	if first.err != nil || second.First <= first.result.First {
		t.Errorf("got producer id %d after %d, %v", second.First, first.result.First, first.err)
	}
}

func TestResetOfProgressNeverLowersTheLeaderEpoch(t *testing.T) {
	x := transition{Partition: Partition{Leader: 1, LeaderEpoch: 9}, old: &Partition{Leader: 1, LeaderEpoch: 3}}
	if x.resetProgress(); x.LeaderEpoch != 9 {
		t.Errorf("leader epoch %d, want 9", x.LeaderEpoch)
	}
}

// Consumers go back to the loss offset, so one that is too low repeats records.
func TestEarlierLossCountsOnlyForALogThatMissedIt(t *testing.T) {
	for _, missed := range []bool{true, false} {
		s := replicated(t)
		elect := func(lastEpoch wire.Epoch, end wire.Offset) wire.Offset {
			s.fence(1, 2, 3)
			s.restartAll(false)
			s.do(s.logEnd(1, lastEpoch, end), s.logEnd(2, lastEpoch, end), s.logEnd(3, lastEpoch, end))
			return s.Partition(p0).LossOffset
		}
		s.equal(elect(0, 50), 50)
		if missed {
			s.equal(elect(0, 70), 50)
		} else {
			s.equal(elect(s.Partition(p0).LossEpoch, 70), 70)
		}
	}
}
