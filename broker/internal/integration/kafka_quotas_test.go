package integration

import (
	"math"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func quotaRequest(op protocol.QuotaOp, entity ...protocol.EntityPart) *protocol.AlterClientQuotasRequest {
	return &protocol.AlterClientQuotasRequest{Entries: []protocol.QuotaChange{{Entity: entity, Ops: []protocol.QuotaOp{op}}}}
}

func (c *kafkaClient) setQuota(op protocol.QuotaOp, entity ...protocol.EntityPart) protocol.Code {
	return call[protocol.AlterClientQuotasResponse](c, protocol.AlterClientQuotas, quotaRequest(op, entity...)).Entries[0].Code
}

var slowClient, anyUser = protocol.EntityPart{Type: "client-id", Name: new("slow")}, protocol.EntityPart{Type: "user"}

func TestClientQuotaLimitsOneDirectionOfBothProtocols(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.expect(c.setQuota(protocol.QuotaOp{Key: wire.ProduceRate, Value: 1000}, slowClient), protocol.OK)
		for n, name := range []string{"other", "slow"} {
			h := protocol.Header{Key: protocol.Produce, Version: 9, ClientID: name}
			c.send(h, &protocol.ProduceRequest{Acks: 1, Topics: inTopic(protocol.ProducePartition{Records: batch(int32(n), strings.Repeat("v", 10_000))})})
			c.expect(receive[protocol.ProduceResponse](c, h).ThrottleMillis/1000, 9*n)
		}
		native, err := rpc.Dial(c.Context(), cluster.Net, testcluster.Addr(1), rpc.DialOptions{Client: "slow"})
		c.expect(err, nil)
		defer native.Close()
		fetch := func() wire.Code {
			at := []wire.FetchPartition{{Topic: cluster.Broker(1).Image().Topic("t").ID, Epoch: -1, LastEpoch: -1, MaxBytes: 1 << 20}}
			return wire.CodeOf(native.Do(c.Context(), &wire.FetchRequest{Replica: -1, MaxBytes: 1 << 20, Partitions: at}, new(wire.FetchResponse)))
		}
		c.expect([]wire.Code{fetch(), fetch()}, []wire.Code{wire.CodeOK, wire.CodeOK})
		c.expect(c.setQuota(protocol.QuotaOp{Key: wire.FetchRate, Value: 1000}, slowClient), protocol.OK)
		c.expect([]wire.Code{fetch(), fetch()}, []wire.Code{wire.CodeOK, wire.CodeQuota})
		c.expect(c.setQuota(protocol.QuotaOp{Key: wire.FetchRate, Remove: true}, slowClient), protocol.OK)
		c.expect(fetch(), wire.CodeOK)
	})
}

func TestClientQuotaFilters(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		op := protocol.QuotaOp{Key: "request_percentage", Value: 12.5}
		for _, entity := range [][]protocol.EntityPart{{slowClient}, {anyUser}, {slowClient, anyUser}, {{Type: "user", Name: new("u")}}} {
			c.expect(c.setQuota(op, entity...), protocol.OK)
		}
		for _, entity := range [][]protocol.EntityPart{nil, {anyUser, anyUser}, {{Type: "ip"}}, {{Type: "user", Name: new("a\x00")}}} {
			c.expect(c.setQuota(op, entity...), protocol.InvalidRequest)
		}
		for _, value := range []float64{0, -1, 0.5, math.NaN(), math.Inf(1)} {
			c.expect(c.setQuota(protocol.QuotaOp{Key: wire.FetchRate, Value: value}, anyUser), protocol.InvalidRequest)
		}
		f := func(want int, strict bool, filters ...protocol.QuotaFilter) {
			c.Helper()
			req := &protocol.DescribeClientQuotasRequest{Filters: filters, Strict: strict}
			c.expect(len(call[protocol.DescribeClientQuotasResponse](c, protocol.DescribeClientQuotas, req).Entries), want)
		}
		f(4, false)
		f(3, false, protocol.QuotaFilter{Type: "user", Match: 2})
		f(2, false, protocol.QuotaFilter{Type: "user", Match: 1})
		f(1, true, protocol.QuotaFilter{Type: "client-id", Name: new("slow")})
		f(0, false, protocol.QuotaFilter{Type: "user"}) // a name is missing
	})
}

func TestStoredBytesRefuseOnlyNewBatches(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create("owner", "user:ann")
		setLimit := func(bytes int64) {
			quota := wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: bytes}
			c.expect(cluster.Call(1, &wire.SetQuotaRequest{Quota: quota}, new(wire.SetQuotaResponse)), nil)
		}
		c.produce(batch(0, "a"), protocol.OK, 0)
		setLimit(1)
		c.produce(batch(1, "b"), protocol.NotEnoughReplicas, -1)
		c.produce(batch(0, "a"), protocol.OK, 0)
		setLimit(wire.RemoveQuota)
		c.produce(batch(1, "b"), protocol.OK, 1)
	})
}
