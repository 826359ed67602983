package clustersim

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestBrokenReplicasDoNotTradeLeadership(t *testing.T) {
	script(t, "async", func(s scenario) {
		for _, n := range s.nodes {
			n.fs.Fail("mkdir:topics/starved", 0, syscall.ENOSPC)
		}
		var id wire.PartitionID
		s.await("a topic", func(done func()) {
			s.createTopic("starved", 1, nil, func(topic wire.TopicID) { id.Topic = topic; done() })
		})
		s.pass(time.Second)
		p := s.image.Partition(id)
		s.within(0, "an ISR of one after a few elections", func() bool { return len(p.ISR) == 1 && p.LeaderEpoch < 10 })
		for _, n := range s.nodes {
			n.fs.Heal()
		}
	})
}

func TestElectionResumesWhenLogsOpen(t *testing.T) {
	script(t, "async", func(s scenario) {
		s.blackouts = true
		for _, n := range s.nodes {
			n.crash(true)
			n.fs.Fail("open:topics/"+s.image.TopicByID(s.producer.id.Topic).Name+"/partition-0000/0", 0, syscall.EMFILE)
			n.start()
		}
		s.within(5*time.Second, "no replica can open its log", func() bool {
			p := s.state()
			return p.LacksLogEnd(1) && p.LacksLogEnd(2) && p.LacksLogEnd(3)
		})
		for _, n := range s.nodes {
			n.fs.Heal()
		}
		s.writesResume(15 * time.Second)
	})
}

func TestInterruptedTruncationIsResumed(t *testing.T) {
	script(t, "async", func(s scenario) {
		n := s.leader()
		process := n.process
		n.fs.AfterOp(func(op vfs.Op) {
			if op.Kind == vfs.OpTruncate && strings.Contains(op.Name, "topics/") && s.state().Leader != n.id {
				n.fs.AfterOp(nil)
				n.fs.Fail("syncdir:topics/", 0, syscall.EMFILE)
			}
		})
		s.faults.isolateFor(n, 3*time.Second)
		s.within(8*time.Second, "the truncation fails", process.b.Set().Replica(s.producer.id).Interrupted)
		n.fs.Heal()
		s.within(15*time.Second, "it rejoins without a restart", func() bool { return s.state().InSync(n.id) && n.process == process })
	})
}
