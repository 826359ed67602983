package clustersim

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func (s scenario) expectFetch(want wire.Code) {
	s.pass(3 * time.Second)
	at := wire.FetchPartition{Topic: s.producer.id.Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
	req, resp := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at}}, new(wire.FetchResponse)
	s.await("a fetch", func(done func()) {
		s.newClient().call(s.state().Leader, req, resp, func(err error) {
			if done(); err != nil || resp.Partitions[0].Code != want {
				s.Violate("got %v and %+v, want %v", err, resp.Partitions, want)
			}
		})
	})
}

// leadWithDamage writes two batches and stops intact. Then damaged leads, and has lost the first batch.
func (s scenario) leadWithDamage(damaged, intact *node) {
	s.write(1, wire.AcksAll)
	s.write(2, wire.AcksAll)
	s.pass(3 * time.Second) // for a recovery point
	intact.crash(false)
	s.pass(time.Second)
	damaged.crash(false)
	s.faults.corrupt(damaged, spot{id: s.producer.id, file: dataDir + "/topics/t/partition-0000/00000000000000000000.log", off: wire.HeaderSize, size: 1})
	damaged.start()
	s.within(15*time.Second, "it leads", func() bool { return damaged.serving() && s.state().Leader == damaged.id })
}

func TestReadersWaitForAnEligibleCopyOfDamagedRecords(t *testing.T) {
	quiet(t, []string{"min.insync.replicas=2"}, func(s scenario) {
		damaged, intact := s.node(1), s.addNode()
		s.within(5*time.Second, "it serves", intact.serving)
		s.move(damaged.id, intact.id)
		s.leadWithDamage(damaged, intact)
		s.expectFetch(wire.CodeOffsetNotAvailable)
		s.expectFetch(wire.CodeOffsetNotAvailable) // after a pass without a donor
		intact.start()
		s.expectFetch(wire.CodeOK)
	})
}

// A follower skips the damage and fills the ISR, so the intact replica is no longer eligible.
func TestReadersWaitForAnAbsentCopyOfDamagedRecords(t *testing.T) {
	for _, leaderChanges := range []bool{false, true} {
		quiet(t, []string{"min.insync.replicas=2"}, func(s scenario) {
			damaged, intact, late := s.node(1), s.addNode(), s.addNode()
			s.within(5*time.Second, "they serve", func() bool { return intact.serving() && late.serving() })
			s.move(damaged.id, intact.id, late.id)
			late.crash(false)
			s.pass(time.Second)
			s.leadWithDamage(damaged, intact)
			late.start()
			s.within(15*time.Second, "the ISR is full", func() bool { return len(s.state().ISR) == 2 })
			if leaderChanges {
				damaged.crash(false)
				damaged.start()
				s.within(15*time.Second, "the follower leads", func() bool { return s.state().Leader == late.id && len(s.state().ISR) == 2 })
			}
			s.expectFetch(wire.CodeOffsetNotAvailable)
			s.pass(time.Minute)
			if leaderChanges { // else it stays away too long
				s.expectFetch(wire.CodeOffsetNotAvailable)
			} else {
				s.pass(4 * time.Minute)
				s.expectFetch(wire.CodeCorrupt)
			}
			intact.start()
			s.pass(5 * time.Second)
			s.expectFetch(wire.CodeOK)
		})
	}
}
