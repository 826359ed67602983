package integration

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

const minuteLocks = "share.record.lock.duration.ms=60000"

func (m *shareMember) isClosedAfter(want time.Duration) {
	m.Helper()
	began := time.Now()
	_, err := m.readFrame()
	m.expect(err, io.EOF)
	if got := time.Since(began); (got - want).Abs() > sweepSlack {
		m.Errorf("closed after %v, want %v", got, want)
	}
}

func TestShareLocksOutlastIdleTimeout(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		m := newShareGroup(cluster, c, 2, minuteLocks)
		m.gets("0x1 1x1")
		time.Sleep(50 * time.Second)
		m.expect(m.acknowledgeIn(m.epoch, true, ackOf(0, 1, ackRenew)), protocol.OK)
		time.Sleep(40 * time.Second)
		m.acknowledges(protocol.OK, ackOf(0, 0, ackAccept))
		m.isClosedAfter(20 * time.Second)
	}, func(c *broker.Config, _ *broker.Env) { c.IdleTimeout = 10 * time.Second })
}

func TestShareLocksOutlastToken(t *testing.T) {
	// The member holds record 0, and its token has tokenLifetime left.
	f := func(name string, test func(m *shareMember, other *kafkaClient, logIn func())) {
		t.Run(name, func(t *testing.T) {
			withSignOn(t, 1, func(_ context.Context, r signOnRig) {
				rule := allowance("role:team", wire.OpAll, "*")
				rule.Type = wire.ResourceGroup
				r.addRules(rule)
				c := &kafkaClient{T: r.t, conn: r.kafka().logIn(r.idp.Token("ann", inAnHour(), nil), time.Hour).socket}
				m := newShareGroup(r.Cluster, c, 1, minuteLocks)
				logIn := func() { kafkaSession{r, m.conn}.logIn(r.idp.Token("ann", nil, nil), tokenLifetime) }
				logIn()
				m.gets("0x1")
				test(m, c, logIn)
			}, func(c *broker.Config, _ *broker.Env) { c.KafkaListen = "node1:9092" })
		})
	}

	f("a waiting fetch ends empty, and a login follows", func(m *shareMember, other *kafkaClient, logIn func()) {
		req := m.request(m.epoch)
		req.MaxWaitMillis = 50_000
		m.send(newest(protocol.ShareFetch), req)
		m.epoch++
		time.Sleep(tokenLifetime + 5*time.Second)
		other.produce(batch(1, "v"), protocol.OK, 1)
		resp := receive[protocol.ShareFetchResponse](m.kafkaClient, newest(protocol.ShareFetch))
		m.expect(len(resp.Topics[0].Partitions[0].Acquired), 0)
		logIn()
		m.gets("1x1", ackOf(0, 0, ackAccept))
	})
	f("a request without a login", func(m *shareMember, _ *kafkaClient, _ func()) {
		time.Sleep(tokenLifetime + 5*time.Second)
		m.send(newest(protocol.ShareFetch), m.request(m.epoch))
		m.isClosedAfter(0)
	})
	f("a waiting fetch of another kind", func(m *shareMember, _ *kafkaClient, _ func()) {
		m.send(newest(protocol.Fetch), fetchFrom(1))
		m.isClosedAfter(tokenLifetime)
	})
	f("silence", func(m *shareMember, _ *kafkaClient, _ func()) { m.isClosedAfter(time.Minute) })
}
