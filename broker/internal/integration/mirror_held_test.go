package integration

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// withLogs mirrors orders, and logs, whose only replica is on broker 3. The two have shared a transaction long ago.
func withLogs(t *testing.T, f func(a, b *site), source ...testcluster.Option) {
	twoSites(t, 3, func(a, b *site) {
		value(a.CreateTopic(a.ctx, client.TopicSpec{Name: "logs", Partitions: 1, Placement: [][]wire.NodeID{{3}}}))(a)
		a.set("orders", "flush", "sync") // so that a commit is decided without the leaders
		a.set("logs", "flush", "sync")
		spec := a.spec("dr")
		spec.Topics, spec.Rate = []string{"orders", "logs"}, 64<<10
		b.must(b.CreateMirror(b.ctx, spec))
		a.must(a.beginWithLog("old").Commit(a.ctx))
		a.commit(1)
		value(a.schedule("old", time.Hour))(a)
		b.settle("dr")
		f(a, b)
	}, source...)
}

func (s *site) beginWithLog(text string) *client.TxnProducer {
	p := s.begin(text)
	value(p.Produce(s.ctx, record("logs", text)))(s)
	return p
}

// importLogs writes what takes the mirror minutes to copy.
func (s *site) importLogs() {
	var lines strings.Builder
	for range 500 {
		for range 640 {
			lines.WriteString(rand.Text())
		}
		lines.WriteByte(' ')
	}
	s.must(s.write("logs", lines.String()))
}

// takeOrders commits three, each with a time-out, and then an offset.
func (s *site) takeOrders() {
	for _, text := range []string{"a", "b", "c"} {
		p := s.begin(text)
		value(p.Schedule(s.ctx, record("orders", "timeout"), time.Now().Add(time.Hour)))(s)
		s.must(p.Commit(s.ctx))
	}
	s.commit(4)
	time.Sleep(40 * time.Second)
}

func (s *site) namesHold(hold string) {
	s.t.Helper()
	s.fails(fmt.Errorf("%s", s.status("dr").Cut.Error), hold)
	s.fails(fmt.Errorf("%v", value(s.Health(s.ctx))(s).Findings), hold)
	s.fails(s.takeover("dr"), hold)
}

func (s *site) takeOverFrom(a *site, want string) {
	s.t.Helper()
	a.Kill(1)
	a.Kill(2)
	s.force("dr")
	s.want("orders, delays and offset", []any{s.values("orders"), s.pending(), s.committed()}, want)
}

func TestLaggingTopicHoldsBackNoOther(t *testing.T) {
	testenv.Medium(t)
	withLogs(t, func(a, b *site) {
		a.importLogs()
		a.takeOrders()
		b.namesHold("held back: logs (its copy is behind) and the group offsets")
		b.takeOverFrom(a, "[old a b c 4 1]")
	})
}

func TestOfflineTopicHoldsBackNoOther(t *testing.T) {
	testenv.Medium(t)
	withLogs(t, func(a, b *site) {
		p := value(a.NewTxnProducer(a.ctx, "unmarked", client.TxnOptions{}))(a)
		defer p.Close()
		a.must(p.Begin())
		value(p.Produce(a.ctx, record("logs", "unmarked")))(a)
		a.Kill(3)
		a.must(p.Commit(a.ctx))
		for node := range 3 { // the next checkpointer has only the stored base
			b.Kill(node + 1)
		}
		b.Restart()
		a.takeOrders()
		b.namesHold("is offline or not replicated) and the group offsets")
		b.takeOverFrom(a, "[old a b c 4 1]")
	})
}

func TestTransactionTiesATopicToAnOfflineOne(t *testing.T) {
	testenv.Long(t)
	for _, returns := range []bool{false, true} {
		withLogs(t, func(a, b *site) {
			p := a.beginWithLog("both")
			a.Kill(3)
			a.must(p.Commit(a.ctx))
			a.takeOrders()
			b.namesHold("orders (a transaction ties it to logs)")
			orders, logs := "[old 1 1]", "old"
			if returns {
				a.Restart()
				time.Sleep(20 * time.Second)
				orders, logs = "[old both a b c 4 4]", "old both"
			}
			b.takeOverFrom(a, orders)
			b.want("logs", b.values("logs"), logs)
		})
	}
}

func TestImportOfDelayedRecordsHoldsBackNoOtherTopic(t *testing.T) {
	testenv.Long(t)
	withLogs(t, func(a, b *site) {
		p := value(a.NewTxnProducer(a.ctx, "import", client.TxnOptions{}))(a)
		defer p.Close()
		a.must(p.Begin())
		for n := range 100 {
			noise := make([]byte, 100<<10)
			rand.Read(noise)
			value(p.Schedule(a.ctx, record("logs", string(noise)), time.Now().Add(time.Duration(n+1)*time.Hour)))(a)
		}
		a.must(p.Commit(a.ctx))
		a.takeOrders()
		b.namesHold("held back: logs (its delayed records are being copied) and the group offsets")
		b.takeOverFrom(a, "[old a b c 4 1]")
	})
}

func TestMarkerThatCannotBeReplicatedHoldsBackNoOtherTopic(t *testing.T) {
	testenv.Long(t)
	withLogs(t, func(a, b *site) {
		a.drop("logs")
		b.drop("logs")
		strict := []wire.Setting{{Key: "min.insync.replicas", Value: "2"}}
		value(a.CreateTopic(a.ctx, client.TopicSpec{Name: "logs", Partitions: 1, Placement: [][]wire.NodeID{{2, 3}}, Settings: strict}))(a)
		time.Sleep(5 * time.Second)
		p := value(a.NewTxnProducer(a.ctx, "unmarked", client.TxnOptions{}))(a)
		defer p.Close()
		a.must(p.Begin())
		value(p.Produce(a.ctx, record("logs", "unmarked")))(a)
		a.Kill(3)
		a.must(p.Commit(a.ctx))
		a.takeOrders()
		b.namesHold("is offline or not replicated) and the group offsets")
		b.takeOverFrom(a, "[old a b c 4 1]")
	})
}

// The source's clocks are set back, and callers that never read take all sessions.
func TestHeldTopicWithAWrongClockAndCallersThatNeverRead(t *testing.T) {
	testenv.Long(t)
	var clock wrongClock
	withLogs(t, func(a, b *site) {
		req := cut.NewRequest(cut.Actions, cut.Request{Topics: []wire.TopicID{a.Broker(1).Image().Topic("orders").ID}, Incremental: true, Holes: true, Partial: true})
		for _, addr := range a.addrs {
			reader := &pausedReader{network: a.Net, resume: make(chan struct{})}
			conn := value(rpc.Dial(a.ctx, reader, addr, rpc.DialOptions{}))(a)
			defer conn.Close()
			defer close(reader.resume)
			reader.paused.Store(true)
			for range 70 {
				value(conn.Begin(a.ctx, req, new(wire.MirrorCutResponse)))(a)
				time.Sleep(10 * time.Millisecond)
			}
		}
		a.importLogs()
		time.Sleep(3 * time.Second)
		clock.set(-time.Hour)
		a.takeOrders()
		b.namesHold("held back: logs (its copy is behind) and the group offsets")
		b.want("the cut's age is that of the import", b.status("dr").Cut.AgeMillis < time.Minute.Milliseconds(), true)
		b.takeOverFrom(a, "[old a b c 4 1]")
	}, clock.everywhere)
}
