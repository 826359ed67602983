package clustersim

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// A second unclean election brings back a longer, older history. A reader of the
// history in between must not be sent past records that it never saw.
func TestReaderResumesWhereHistoriesPart(t *testing.T) { partHistories(t, "") }

// The metadata keeps only the offset of the newest loss.
func TestLaterLossHidesNoEarlierOne(t *testing.T) { partHistories(t, "unclean election") }

// Without a record in between, the log does not show that there were two losses.
func TestPowerCutHidesNoEarlierLoss(t *testing.T) { partHistories(t, "power cut") }

func partHistories(t *testing.T, thirdLoss string) {
	quiet(t, []string{"min.insync.replicas=1"}, func(s scenario) {
		id := s.producer.id
		s.faults.forfeited = id.Topic
		long, short := s.addNode(), s.addNode()
		s.within(5*time.Second, "they serve", func() bool { return long.serving() && short.serving() })
		s.move(long.id, short.id)
		s.pass(time.Second) // the first write is not retried, so it must not reach the old leader
		replace := func(old, next *node) {
			old.crash(false)
			s.pass(time.Second)
			next.start()
			s.pass(4 * time.Second)
			s.alter(wire.ClusterElectUnclean, wire.NoNode)
			s.pass(time.Second)
		}
		s.write(3, wire.AcksAll)
		shared := short.view(id).End
		short.crash(false)
		s.pass(4 * time.Second)
		s.write(5, wire.AcksAll)
		s.write(8, wire.AcksAll)
		replace(long, short)
		s.write(6, wire.AcksAll)
		read := short.view(id)
		replace(short, long)
		switch thirdLoss {
		case "power cut":
			short.start()
			s.within(10*time.Second, "both are in sync", func() bool { return len(s.state().ISR) == 2 })
			s.pass(20 * time.Second)
			short.crash(true)
			long.crash(true)
			s.pass(4 * time.Second)
			short.start()
			long.start()
			s.pass(10 * time.Second)
		case "unclean election":
			s.write(2, wire.AcksAll)
			short.start()
			s.within(10*time.Second, "both are in sync", func() bool { return len(s.state().ISR) == 2 })
			short.crash(false)
			s.pass(4 * time.Second)
			replace(long, short)
			shared = 0
		}

		at := wire.FetchPartition{Topic: id.Topic, Offset: read.End, Epoch: wire.NoEpoch, LastEpoch: read.Epoch, MaxBytes: 1}
		req, resp := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1, Partitions: []wire.FetchPartition{at}}, new(wire.FetchResponse)
		s.await("a fetch", func(done func()) {
			s.newClient().callLeader(id, req, resp, func(err error) { s.expect(err); done() })
		})
		if r := resp.Partitions[0]; r.Code != wire.CodeTruncated || r.DivergeEnd != shared {
			s.Violate("got %v and offset %d, want TRUNCATED and %d", r.Code, r.DivergeEnd, shared)
		}
	})
}
