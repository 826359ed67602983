package kafka_test

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
)

func (c *client) fetchIn(version int16, req *protocol.FetchRequest) *protocol.FetchResponse {
	h := protocol.Header{Key: protocol.Fetch, Version: version}
	c.send(h, req)
	return receive[protocol.FetchResponse](c, h)
}

func TestFetchByTopicID(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *client) {
		req, id := fetchFrom(0), c.create("trash.period", "1h").ID
		req.Topics[0].ID = id
		c.produce(batch(0, "v"), protocol.OK, 0)
		for version := int16(13); version <= protocol.APIs[protocol.Fetch].MaxVersion; version++ {
			got := c.fetchIn(version, req).Topics[0]
			c.expect(got.ID, id)
			c.expect(got.Partitions[0].Records, len(batch(0, "v")))
		}
		req.Topics[0].ID[0]++
		c.expect(c.fetchIn(13, req).Topics[0].Partitions[0].Code, protocol.UnknownTopicID)

		req.Topics[0].ID = id
		c.deleteTopic(id)
		c.expect(c.fetchIn(13, req).Topics[0].Partitions[0].Code, protocol.UnknownTopicID)
	})
}

func (c *client) deleteTopic(id [16]byte) {
	byID := &protocol.DeleteTopicsRequest{Topics: []protocol.TopicRef{{ID: id}}}
	c.expect(call[protocol.DeleteTopicsResponse](c, protocol.DeleteTopics, byID).Topics[0].Code, protocol.OK)
}
