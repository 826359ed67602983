package clustersim

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestReadersWaitForAnEligibleCopyOfDamagedRecords(t *testing.T) {
	quiet(t, []string{"min.insync.replicas=2"}, func(s scenario) {
		damaged, intact := s.node(1), s.addNode()
		s.within(5*time.Second, "it serves", intact.serving)
		s.move(damaged.id, intact.id)
		s.write(1, wire.AcksAll)
		s.write(2, wire.AcksAll)
		s.pass(3 * time.Second) // for a recovery point
		intact.crash(false)
		s.pass(time.Second)
		damaged.crash(false)
		s.faults.corrupt(damaged, spot{id: s.producer.id, file: dataDir + "/topics/t/partition-0000/00000000000000000000.log", off: wire.HeaderSize, size: 1})
		damaged.start()
		s.within(15*time.Second, "it leads", func() bool { return damaged.serving() && s.state().Leader == damaged.id })
		expect := func(want wire.Code) {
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
		expect(wire.CodeOffsetNotAvailable)
		expect(wire.CodeOffsetNotAvailable) // after a pass without a donor
		intact.start()
		expect(wire.CodeOK)
	})
}
