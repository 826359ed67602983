package integration

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// An auditedRequest is a read or a write of orders by one of the listeners.
type auditedRequest struct {
	request any
	action  string
	served  string // a pattern that matches the response if and only if it has succeeded
}

// auditedRequests makes orders an audited topic with one record, which alice may read and write at node 1.
func (s *secured) auditedRequests() []auditedRequest {
	s.leadOrdersAt1()
	s.want(nil, s.alter("orders", "audit=on", "flush=sync"))
	s.allow(wire.OpAll)
	s.web(1, "admin").post("records?topic=orders", `{"key":"k","value":"private"}`, 200)
	batch := twoRecords(s.orders)
	records := append(batch.AppendKafkaHeader(nil), batch[wire.HeaderSize:]...)
	from := []wire.FetchPartition{{Topic: s.orders, Epoch: -1, LastEpoch: -1, MaxBytes: 9999}}
	return []auditedRequest{
		{&wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{batch}}, "write", "Code:OK"},
		{viaKafka[protocol.ProduceResponse](protocol.Produce, &protocol.ProduceRequest{Acks: -1, TimeoutMillis: 5000,
			Topics: kafkaTopic("orders", protocol.ProducePartition{Records: records})}), "write", `"Code":0`},
		{httpRequest{"/api/records?topic=orders", `{"key":"k"}`}, "write", `"offset":\d`},
		{&wire.FetchRequest{Replica: -1, MaxBytes: 9999, Partitions: from}, "read", "Code:OK"},
		{viaKafka[protocol.FetchResponse](protocol.Fetch, &protocol.FetchRequest{SessionEpoch: -1, MaxBytes: 9999,
			Topics: []protocol.FetchTopic[protocol.FetchPartition]{{Name: "orders",
				Partitions: []protocol.FetchPartition{{LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 9999}}}}}), "read", `"Records":[1-9]`},
		{viaGet("/api/fetch?topic=orders&offset=0"), "read", "private"},
		{viaGet("/api/records?topic=orders&key=k"), "read", "private"},
		{viaGet("/api/value?topic=orders&offset=0"), "read", "private"},
	}
}

func (s *secured) leadOrdersAt1() {
	leads := func() bool { return s.Broker(1).Image().Topic("orders").States[0].Leader == 1 }
	if !leads() {
		s.want(nil, s.admin.TransferLeader(s.t.Context(), wire.PartitionID{Topic: s.orders}, 1))
		s.Await("the transfer", leads)
	}
}

func (s *secured) beforeAuditSync(f func() error) { beforeAuditSync(s.Disk(1), f) }

func beforeAuditSync(disk *vfs.MemFS, f func() error) {
	disk.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && strings.Contains(op.Name, "audit-") {
			return f()
		}
		return nil
	})
}

func slowSync() error {
	time.Sleep(300 * time.Millisecond)
	return nil
}

// wantAfterPowerLoss cuts the power at once, and then looks for a new record that begins with want.
func (r *trailReader) wantAfterPowerLoss(what, want string) {
	r.t.Helper()
	r.CutPower(1)
	r.Restart(1)
	time.Sleep(5 * time.Second)
	got := r.news("read", "write", "login")
	if !slices.ContainsFunc(got, func(line string) bool { return strings.HasPrefix(line, want) }) {
		r.t.Errorf("%s: no %q in %q", what, want, got)
	}
}

func TestPowerLossAfterAResponseKeepsItsAuditEvent(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		trail := &trailReader{secured: s}
		for _, r := range s.auditedRequests() {
			s.beforeAuditSync(slowSync)
			alice := (&matrix{secured: s}).connect("alice")
			if _, response := alice.send(r.request); !regexp.MustCompile(r.served).MatchString(response) {
				t.Errorf("%s: %.500s", routeOf(r.request), response)
			}
			trail.wantAfterPowerLoss(routeOf(r.request), "alice "+r.action+" orders ok 0:")
		}

		s.beforeAuditSync(slowSync)
		_, err := s.dial(wire.Credentials{User: "alice", Password: "wrong"})
		s.want(wire.CodeUnauthenticated, err)
		trail.wantAfterPowerLoss("a wrong password", "alice native login failed")

		s.beforeAuditSync(slowSync)
		end := s.endOfOrders()
		alice := (&matrix{secured: s}).connect("alice")
		s.want(nil, alice.native.Do(ctx, &wire.ProduceRequest{Acks: wire.AcksNone, Batches: []wire.Batch{twoRecords(s.orders)}}, nil))
		s.Await("the append", func() bool { return s.endOfOrders() > end })
		trail.wantAfterPowerLoss("a write without a response", "alice write orders unknown")

		s.scheduleOrder(s.alice, 5*time.Second)
		s.beforeAuditSync(slowSync)
		end = s.endOfOrders()
		s.Await("the delivery", func() bool { return s.endOfOrders() > end })
		time.Sleep(100 * time.Millisecond)
		trail.wantAfterPowerLoss("a delivery", fmt.Sprintf("alice write orders ok 0:%d delivered when due", end))
	}, withKafka)
}

func (s *secured) endOfOrders() wire.Offset {
	return s.Broker(1).Set().Replica(wire.PartitionID{Topic: s.orders}).View().End
}

func TestAuditedAccessStopsWhileItsEventsCannotBeFlushed(t *testing.T) {
	testenv.Medium(t)
	testAuditedAccessStops(t, 1, "audit_spool_failing", (*secured).beforeAuditSync)
}

// testAuditedAccessStops has inject make an operation on a disk fail, and then hang.
func testAuditedAccessStops(t *testing.T, nodes int, finding string, inject func(*secured, func() error)) {
	f := func(hangs bool) {
		withLogins(t, nodes, func(ctx context.Context, s *secured) {
			var broken atomic.Bool
			defer broken.Store(false)
			inject(s, func() error {
				for hangs && broken.Load() {
					time.Sleep(time.Second)
				}
				if broken.Load() {
					return syscall.ENOSPC
				}
				return nil
			})
			_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: "plain"})
			s.want(nil, err)
			for _, r := range s.auditedRequests() {
				try := func(alice *actor, want bool) {
					t.Helper()
					alice.mayBeCut = !want
					if _, response := alice.send(r.request); regexp.MustCompile(r.served).MatchString(response) != want {
						t.Errorf("%s, hangs %t, want success %t: %.500s", routeOf(r.request), hangs, want, response)
					}
				}
				alice, end := (&matrix{secured: s}).connect("alice"), s.endOfOrders()
				time.Sleep(4 * time.Second) // so that this request is the first to meet the fault
				broken.Store(true)
				try(alice, false)
				try((&matrix{secured: s}).connect("alice"), false)
				s.web(1, "admin").post("records?topic=plain", `{}`, 200)
				s.wantAuditFinding(finding, true)
				if s.endOfOrders() != end {
					t.Errorf("%s, hangs %t: the write is stored", routeOf(r.request), hangs)
				}
				broken.Store(false)
				time.Sleep(4 * time.Second)
				try((&matrix{secured: s}).connect("alice"), true)
				s.wantAuditFinding(finding, false)
			}
		}, withKafka)
	}
	f(false)
	f(true)
}

func TestProducersOutlastAFailingAuditDisk(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.auditedRequests()
		trail, record := &trailReader{secured: s}, client.Record{Topic: "orders", Key: []byte("k")}
		failFor := func(d time.Duration) {
			until := time.Now().Add(d)
			s.beforeAuditSync(func() error {
				if time.Now().Before(until) {
					return syscall.EIO
				}
				return nil
			})
		}
		p := must(s.alice.NewProducer(client.ProducerOptions{}))
		defer p.Close()
		first := must(p.Produce(ctx, record))
		connections := s.Broker(1).Stats().Accepted
		failFor(10 * time.Second) // a steady writer's batch is stored before that shows
		second := must(p.Produce(ctx, record))
		if n := s.Broker(1).Stats().Accepted - connections; second.Offset != first.Offset+1 || s.endOfOrders() != second.Offset+1 || n > 2 {
			t.Errorf("offsets %d and %d of %d, after %d new connections", first.Offset, second.Offset, s.endOfOrders(), n)
		}

		for want, change := range []func() error{
			func() error { _, err := p.Schedule(ctx, record, time.Now().Add(time.Hour)); return err },
			func() error { _, err := s.alice.CancelDelaysByKey(ctx, "orders", record.Key); return err },
		} {
			s.want(nil, s.alter("orders", "audit=writes"))
			time.Sleep(4 * time.Second)
			failFor(5 * time.Second)
			done := make(chan error)
			go func() { done <- change() }()
			time.Sleep(3 * time.Second)
			if got := len(must(s.admin.ListDelays(ctx, "orders", 10)).Records); got != want {
				t.Errorf("%d records are pending while the change cannot be recorded, want %d", got, want)
			}
			s.want(nil, <-done)
		}

		s.scheduleOrder(s.alice, 5*time.Second)
		trail.news()
		failFor(20 * time.Second)
		s.web(1, "alice").get("topics", 200) // the broker notices the fault
		time.Sleep(15 * time.Second)
		if s.endOfOrders() != second.Offset+1 {
			t.Error("a record is delivered while that cannot be recorded")
		}
		time.Sleep(15 * time.Second)
		want := fmt.Sprintf("alice write orders ok 0:%d delivered when due", second.Offset+1)
		got := slices.DeleteFunc(trail.news("write"), func(line string) bool { return strings.Contains(line, " unknown ") })
		if !slices.Equal(got, []string{want}) || s.endOfOrders() != second.Offset+2 {
			t.Errorf("the end is %d, and the delivery has the records %q", s.endOfOrders(), got)
		}
	})
}

func TestEmbeddedCallsWaitForTheirAuditEvents(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 1, func(_ context.Context, s *secured) {
		trail := &trailReader{secured: s}
		for _, r := range s.auditedRequests() {
			req, native := r.request.(wire.Message)
			if !native {
				continue
			}
			try := func(when string, want bool) {
				resp, done := peer.NewResponse(req.API()), make(chan bool, 1)
				rpc.CallLocal(s.Broker(1).ServeCall, req, resp, func(_ *mem.Buf, err error) {
					done <- err == nil && strings.Contains(fmt.Sprintf("%+v", resp), r.served)
				})
				if got := <-done; got != want {
					t.Errorf("%v %s: success is %t", req.API(), when, got)
				}
			}
			s.beforeAuditSync(slowSync)
			try("on a slow disk", true)
			trail.wantAfterPowerLoss(req.API().String(), "@anonymous "+r.action+" orders ok 0:")

			s.beforeAuditSync(func() error { return syscall.ENOSPC })
			try("on a full disk", false)
			s.beforeAuditSync(slowSync)
			time.Sleep(5 * time.Second)
			try("on the mended disk", true)
			time.Sleep(5 * time.Second)
			trail.news()
		}
	}, withKafka)
}

func TestRebuiltRetryIsAudited(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 1, func(_ context.Context, s *secured) {
		s.auditedRequests()
		trail := &trailReader{secured: s}
		for attempt := range int64(2) {
			s.beforeAuditSync(slowSync)
			_, response := (&matrix{secured: s}).connect("alice").send(viaKafka[protocol.ProduceResponse](protocol.Produce, &protocol.ProduceRequest{
				Acks: -1, TimeoutMillis: 5000, Topics: kafkaTopic("orders", protocol.ProducePartition{Records: rebuilt(attempt)})}))
			trail.wantAfterPowerLoss(response, "alice write orders ok 0:1-2")
		}
	}, withKafka)
}

func TestAuditFlushWithAWrongClockAndAClientThatNeverReads(t *testing.T) {
	testenv.Medium(t)
	var clock wrongClock
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.auditedRequests()
		trail := &trailReader{secured: s}
		for _, skew := range []time.Duration{time.Hour, -time.Hour} {
			p := must(s.alice.NewProducer(client.ProducerOptions{}))
			defer p.Close()
			defer s.fetchWithoutReading(ctx, p)()

			s.beforeAuditSync(func() error {
				clock.set(skew)
				return slowSync()
			})
			began := time.Now()
			written := must(p.Produce(ctx, client.Record{Topic: "orders"}))
			if took := time.Since(began); took > time.Second {
				t.Errorf("a write with two flushes took %v while the clock stepped by %v", took, skew)
			}
			trail.wantAfterPowerLoss(skew.String(), fmt.Sprintf("alice write orders ok 0:%d", written.Offset))
		}
	}, clock.option)
}

// fetchWithoutReading fills a connection to node 1 with responses that have orders.
func (s *secured) fetchWithoutReading(ctx context.Context, p *client.Producer) (stop func()) {
	reader := &pausedReader{network: s.Net, resume: make(chan struct{})}
	conn := must(rpc.Dial(ctx, reader, s.Addrs()[0], rpc.DialOptions{Credentials: &wire.Credentials{User: "admin", Password: canary}}))
	must(p.Produce(ctx, client.Record{Topic: "orders", Value: make([]byte, 512<<10)}))
	reader.paused.Store(true)
	from := []wire.FetchPartition{{Topic: s.orders, Epoch: -1, LastEpoch: -1, MaxBytes: 1 << 20}}
	for range 50 {
		must(conn.Begin(ctx, &wire.FetchRequest{Replica: -1, MaxBytes: 1 << 20, Partitions: from}, new(wire.FetchResponse)))
	}
	time.Sleep(4 * time.Second)
	return func() {
		close(reader.resume)
		conn.Close()
	}
}
