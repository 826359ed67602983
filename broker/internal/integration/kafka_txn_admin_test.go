package integration

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestOperatorFindsAndAbortsATransaction(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		node := int(call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "x", Type: 1}).Node)
		coordinator, leader := dialKafka(c.T, cluster, node), dialKafka(c.T, cluster, node%3+1)
		c.createOn(cluster, []wire.NodeID{wire.NodeID(node%3 + 1)})
		p := newTxnClient(coordinator)
		p.begin()
		p.kafkaClient = leader
		p.write(0)
		time.Sleep(time.Second)

		lists := func(req protocol.ListTransactionsRequest, want int) {
			c.Helper()
			c.expect(len(call[protocol.ListTransactionsResponse](coordinator, protocol.ListTransactions, &req).Transactions), want)
		}
		lists(protocol.ListTransactionsRequest{States: []string{"Ongoing"}, Producers: []int64{p.id}, MinAgeMillis: 500, Pattern: "|[xy]"}, 1)
		lists(protocol.ListTransactionsRequest{States: []string{"Empty"}}, 0)
		lists(protocol.ListTransactionsRequest{Producers: []int64{1}}, 0)
		lists(protocol.ListTransactionsRequest{MinAgeMillis: 5000}, 0)
		lists(protocol.ListTransactionsRequest{Pattern: "y*"}, 0)

		state := func() []any {
			d := call[protocol.DescribeTransactionsResponse](coordinator, protocol.DescribeTransactions, &protocol.DescribeTransactionsRequest{IDs: []string{"x"}}).Transactions[0]
			local := call[protocol.DescribeProducersResponse](leader, protocol.DescribeProducers, &protocol.DescribeProducersRequest{Topics: inTopic[int32](0)})
			return []any{d.State, d.Topics, local.Topics[0].Partitions[0].Producers[0].TxnStart}
		}
		mark := func(m protocol.TxnMarker, want protocol.Code) {
			c.Helper()
			m.Topics = inTopic[int32](0)
			resp := call[protocol.WriteTxnMarkersResponse](leader, protocol.WriteTxnMarkers, &protocol.WriteTxnMarkersRequest{Markers: []protocol.TxnMarker{m}})
			c.expect(resp.Markers[0].Topics[0].Partitions[0].Code, want)
		}
		mark(protocol.TxnMarker{ProducerID: p.id, ProducerEpoch: p.epoch, Commit: true}, protocol.InvalidRequest)
		mark(protocol.TxnMarker{ProducerID: p.id, ProducerEpoch: p.epoch + 1}, protocol.InvalidProducerEpoch)
		mark(protocol.TxnMarker{ProducerID: -1}, protocol.InvalidTxnState)
		mark(protocol.TxnMarker{ProducerID: math.MaxInt64}, protocol.InvalidTxnState)
		c.expect(state(), "[Ongoing [{t [0]}] 0]")
		mark(protocol.TxnMarker{ProducerID: p.id, ProducerEpoch: p.epoch}, protocol.OK)
		c.expect(state(), "[CompleteAbort [] -1]")

		var trail wire.ReadAuditResponse
		c.expect(cluster.Call(1, &wire.ReadAuditRequest{From: -1}, &trail), nil)
		c.expect(bytes.Count(trail.Lines, []byte(`"txn.abort"`)), 2) // the request and its outcome
	}, func(c *broker.Config, _ *broker.Env) { c.Audit = true })
}
