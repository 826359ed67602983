package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestKafkaDenialCoversCopies(t *testing.T) {
	asAdmin(t, func(cluster *testcluster.Cluster, c *kafkaClient, native func(req, resp wire.Message)) {
		addRule := func(topic string, permission int8) {
			req := &protocol.CreateACLsRequest{ACLs: []protocol.ACL{{ResourceType: 2, Name: topic, PatternType: 3,
				Principal: "User:ann", Host: "*", Operation: int8(wire.OpAll), Permission: permission}}}
			c.expect(call[protocol.CreateACLsResponse](c, protocol.CreateACLs, req).Results[0].Code, protocol.OK)
		}
		create := &wire.CreateTopicRequest{Request: wire.UUID{1}, Name: "pay", Partitions: 1, Replication: 1}
		native(create, new(wire.CreateTopicResponse))
		native(&wire.PrepareHandlerRequest{Group: "g", Topic: "pay"}, new(wire.PrepareHandlerResponse))
		c.expect(c.create("delay.target", "pay").Code, protocol.OK)
		c.expect(c.alterUser(upsert("ann")), protocol.OK)
		addRule("*", protocol.PermissionAllow)
		addRule("unrelated", protocol.PermissionDeny)
		time.Sleep(2 * time.Second)

		ann := dialKafka(c.T, cluster, 1).logInAs("ann")
		wantAccess := func(want protocol.Code) {
			for _, name := range []string{"_dlq.g", wire.RetryTopic("g", "pay"), "t"} {
				fetch := fetchFrom(0)
				fetch.Topics[0].Name, fetch.MaxWaitMillis = name, 0
				read := call[protocol.FetchResponse](ann, protocol.Fetch, fetch).Topics[0].Partitions[0]
				trim := &protocol.DeleteRecordsRequest{Topics: inTopic(protocol.PartitionOffset{})}
				trim.Topics[0].Name = name
				trimmed := call[protocol.DeleteRecordsResponse](ann, protocol.DeleteRecords, trim).Topics[0]
				c.expect([]any{name, read.Code, trimmed.Partitions[0].Code}, []any{name, want, want})
			}
		}
		wantAccess(protocol.OK)
		ann.produce(batch(0, "v"), protocol.OK, 0)
		addRule("pay", protocol.PermissionDeny)
		wantAccess(protocol.TopicAuthorizationFailed)
		ann.produce(batch(1, "v"), protocol.TopicAuthorizationFailed, -1)
	})
}
