package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
)

func TestInvalidGroupNameNeedsNoController(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		cluster.Kill(2)
		cluster.Kill(3)
		time.Sleep(10 * time.Second)
		req := &protocol.DescribeConfigsRequest{Resources: []protocol.ConfigQuery{{Type: 32}}}
		resp := call[protocol.DescribeConfigsResponse](c, protocol.DescribeConfigs, req)
		c.expect(resp.Results[0].Code, protocol.InvalidRequest)
	})
}

func TestDeniedOffsetFetchIsReportedWithoutAController(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte(everyPassword), 0o600)
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.expect(c.logInAs("admin").alterUser(upsert("ann")), protocol.OK)
		ann := dialKafka(c.T, cluster, 1).logInAs("ann")
		cluster.Kill(2)
		cluster.Kill(3)
		time.Sleep(10 * time.Second)
		unknown := []protocol.OffsetTopic[int32]{{ID: [16]byte{15: 99}, Partitions: []int32{0}}}
		req := &protocol.OffsetFetchRequest{Groups: []protocol.GroupOffsetsQuery{{Group: "g", Topics: unknown}}}
		resp := call[protocol.OffsetFetchResponse](ann, protocol.OffsetFetch, req)
		c.expect(resp.Groups[0].Code, protocol.GroupAuthorizationFailed)
	}, func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	})
}
