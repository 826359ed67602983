package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// drainQueue runs a native worker of the queue "g" until the end, or for at most limit.
func drainQueue(c *client.Client, topic string, limit time.Duration, h client.Handler) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	o := client.GroupOptions{Group: "g", Topics: []string{topic}, Range: client.Range{To: client.End()}}
	return c.Handle(ctx, client.HandlerOptions{GroupOptions: o}, h)
}

func acceptJob(context.Context, client.Delivery) error { return nil }
func rejectJob(context.Context, client.Delivery) error { return client.Permanent(errors.New("bad")) }

// sample returns a metric of the first broker.
func (q *workQueue) sample(series string) float64 {
	q.Helper()
	w := httptest.NewRecorder()
	q.cluster.Broker(1).HTTPHandler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/metrics", nil))
	match := regexp.MustCompile(`(?m)^` + series + ` (.*)$`).FindStringSubmatch(w.Body.String())
	if match == nil {
		q.Fatalf("there is no metric %s", series)
	}
	value, _ := strconv.ParseFloat(match[1], 64)
	return value
}

func TestNativeWorkerBesideAKafkaWorker(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=key")
		q.put("a=1", "a=2", "b=1")
		w := q.worker("kafka")
		w.expect(w.take(1), "0:a=1")
		handled, done := make(chan wire.Offset, 9), make(chan error)
		go func() {
			done <- drainQueue(q.admin, "t", time.Minute, func(_ context.Context, d client.Delivery) error {
				handled <- d.Offset
				return nil
			})
		}()
		q.expect(<-handled, 2)
		w.settle(queue.Accept, 0, 0)
		q.expect(<-handled, 1)
		q.expect(<-done, nil)
	})
}

func TestQuickNativeWorkerBatches(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil)
		q.put(make([]string, 5000)...)
		q.expect(drainQueue(q.admin, "t", time.Minute, acceptJob), nil)
		fetches := q.sample(`teralog_requests_total{api="QueueFetch"}`)
		t.Log(fetches, q.sample(`teralog_requests_total{api="QueueAck"}`))
		if fetches > 100 {
			q.Errorf("5000 records took %v fetches, want at most 100", fetches)
		}
	})
}

func TestNativeJobOutlastsTheIdleTimeout(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.delivery.count.limit=1")
		q.put("a=1")
		q.expect(drainQueue(q.admin, "t", time.Minute, func(ctx context.Context, _ client.Delivery) error {
			time.Sleep(20 * time.Second)
			return ctx.Err()
		}), nil)
		q.expect(len(q.letters()), 0)
	}, func(c *broker.Config, _ *broker.Env) { c.IdleTimeout = 3 * time.Second })
}

// A stallingConn dials itself, and reads nothing from when stalled is set until resume is closed.
type stallingConn struct {
	net.Conn
	network wire.Dialer
	stalled atomic.Bool
	resume  chan struct{}
}

func (c *stallingConn) DialContext(ctx context.Context, network, addr string) (_ net.Conn, err error) {
	c.Conn, err = c.network.DialContext(ctx, network, addr)
	return c, err
}

func (c *stallingConn) Read(p []byte) (int, error) {
	if c.stalled.Load() {
		<-c.resume
	}
	return c.Conn.Read(p)
}

func TestNativeWorkerThatNeverReads(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.record.lock.duration.ms=5000")
		const records, size = 12, 900_000
		for i := range records {
			q.put(fmt.Sprintf("%d=%s", i, strings.Repeat("x", size)))
		}
		q.worker("creates the group")
		socket := &stallingConn{network: cluster.Net, resume: make(chan struct{})}
		conn, err := rpc.Dial(q.Context(), socket, testcluster.Addr(1), rpc.DialOptions{})
		q.expect(err, nil)
		socket.stalled.Store(true)
		ids := []wire.PartitionID{{Topic: cluster.Broker(1).Image().Topic("t").ID}}
		for range records {
			req := &wire.QueueFetchRequest{Group: "g", Member: "m", Session: 1, Add: ids, MaxRecords: 1, MaxWaitMillis: 100}
			conn.Go(req, new(wire.QueueFetchResponse), func(error) {})
			time.Sleep(200 * time.Millisecond)
		}
		if held := q.sample("teralog_response_memory_bytes"); held < size || held > 4*size {
			q.Errorf("the unread responses hold %v bytes, want one to three records", held)
		}
		err = drainQueue(q.admin, "t", 10*time.Second, acceptJob)
		close(socket.resume)
		conn.Close()
		q.expect(err, nil)
		time.Sleep(5 * time.Second)
		q.expect(q.sample("teralog_response_memory_bytes"), 0)
	})
}

var aliceReadsQueue = wire.ACL{Principal: "alice", Op: wire.OpRead, Type: wire.ResourceGroup, Name: "g"}

func (s *secured) makeQueue(settings ...wire.Setting) {
	settings = append(settings, wire.Setting{Key: "share.auto.offset.reset", Value: "earliest"})
	s.want(nil, s.admin.Operator().AlterGroup(s.t.Context(), "g", client.GroupChange{Set: settings}))
}

func TestNativeWorkerNeedsItsRights(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.makeQueue()
		s.want(nil, drainQueue(s.admin, "orders", time.Minute, acceptJob))
		s.want(nil, s.produce(s.admin, 3))
		conn, resp := s.aliceConn(), new(wire.QueueFetchResponse)
		fetch := &wire.QueueFetchRequest{Group: "g", Member: "m", Session: 1, Add: []wire.PartitionID{{Topic: s.orders}}, MaxRecords: 1}
		join := &wire.QueueHeartbeatRequest{Group: "g", Member: "m", Topics: []string{"orders"}}
		for _, req := range []wire.Message{fetch, join, &wire.QueueAckRequest{Session: 1}, &wire.DescribeQueueRequest{Group: "g"}} {
			s.want(wire.CodeDenied, conn.Do(ctx, req, peer.NewResponse(req.API())))
		}
		s.want(nil, s.admin.CreateACLs(ctx, aliceReadsQueue))
		s.want(wire.CodeDenied, conn.Do(ctx, join, new(wire.QueueHeartbeatResponse)))
		s.want(nil, conn.Do(ctx, fetch, resp))
		s.want(wire.CodeDenied, resp.Partitions[0].Code)
		s.want(wire.CodeDenied, drainQueue(s.alice, "orders", time.Minute, acceptJob))

		s.allow(wire.OpRead)
		s.want(nil, drainQueue(s.alice, "orders", time.Minute, acceptJob))
		s.want(nil, s.produce(s.admin, 1))
		s.want(wire.CodeDenied, drainQueue(s.alice, "orders", time.Minute, func(ctx context.Context, _ client.Delivery) error {
			return s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Op: wire.OpRead, Type: wire.ResourceTopic, Name: "orders", Deny: true})
		}))
	})
}

func TestNativeJobOutlastsItsToken(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		r.makeQueue()
		r.want(nil, r.admin.CreateACLs(ctx,
			wire.ACL{Principal: wire.Wildcard, Op: wire.OpRead, Type: wire.ResourceGroup, Name: "g"},
			wire.ACL{Principal: wire.Wildcard, Op: wire.OpRead, Type: wire.ResourceTopic, Name: "orders"}))
		r.want(nil, r.produce(r.admin, 1))
		r.want(nil, drainQueue(r.clientOf(r.source("shop")), "orders", 2*tokenLifetime, func(ctx context.Context, _ client.Delivery) error {
			time.Sleep(tokenLifetime + sweepSlack)
			return ctx.Err()
		}))
	})
}
