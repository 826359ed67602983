package integration

import (
	"bytes"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestDescribeGroupsHidesTopics(t *testing.T) {
	asAdmin(t, func(cluster *testcluster.Cluster, c *kafkaClient, native func(req, resp wire.Message)) {
		names := []string{"orders", "salaries"}
		var assignment protocol.ConsumerAssignment
		for i, name := range names {
			create := &wire.CreateTopicRequest{Request: wire.UUID{1, byte(i)}, Name: name, Partitions: 1, Replication: 1}
			native(create, new(wire.CreateTopicResponse))
			assignment.Topics = append(assignment.Topics, protocol.Topic[int32]{Name: name, Partitions: []int32{0}})
		}
		c.expect(c.alterUser(upsert("ann")), protocol.OK)
		for resource, name := range map[int8]string{2: "orders", 3: "g"} {
			req := &protocol.CreateACLsRequest{ACLs: []protocol.ACL{{ResourceType: resource, Name: name, PatternType: 3,
				Principal: "User:ann", Host: "*", Operation: int8(wire.OpAll), Permission: protocol.PermissionAllow}}}
			c.expect(call[protocol.CreateACLsResponse](c, protocol.CreateACLs, req).Results[0].Code, protocol.OK)
		}
		call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
		time.Sleep(2 * time.Second)

		subscription := protocol.Marshal(&protocol.ConsumerSubscription{Topics: names}, protocol.Format{})
		j := call[protocol.JoinGroupResponse](c, protocol.JoinGroup, &protocol.JoinGroupRequest{
			Group: "g", Instance: "pod", SessionTimeoutMillis: 60_000, ProtocolType: "consumer",
			Protocols: []protocol.GroupProtocol{{Name: "range", Metadata: subscription}},
		})
		sync := &protocol.SyncGroupRequest{Group: "g", Member: j.Member, Instance: "pod", Generation: j.Generation}
		sync.Assignments = []protocol.MemberAssignment{{Member: j.Member, Assignment: protocol.Marshal(&assignment, protocol.Format{})}}
		c.expect(call[protocol.SyncGroupResponse](c, protocol.SyncGroup, sync).Code, protocol.OK)

		shown := func(to *kafkaClient) (seen []bool) {
			req := &protocol.DescribeGroupsRequest{Groups: []string{"g"}}
			m := call[protocol.DescribeGroupsResponse](to, protocol.DescribeGroups, req).Groups[0].Members[0]
			for _, name := range names {
				seen = append(seen, bytes.Contains(m.Metadata, []byte(name)), bytes.Contains(m.Assignment, []byte(name)))
			}
			return seen
		}
		c.expect(shown(dialKafka(c.T, cluster, 1).logInAs("ann")), []bool{true, true, false, false})
		c.expect(shown(c), []bool{true, true, true, true})
	})
}
