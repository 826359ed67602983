package integration

import (
	"bytes"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestPendingLoginsAreBounded(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	onCluster(t, 1, func(cluster *testcluster.Cluster, first *kafkaClient) {
		served := func(c *kafkaClient) *kafkaClient {
			call[protocol.APIVersionsResponse](c, protocol.APIVersions, &protocol.APIVersionsRequest{})
			return c
		}
		served(first)
		served(dialKafka(first.T, cluster, 1))
		dialKafka(first.T, cluster, 1).expectClosed()
		time.Sleep(11 * time.Second)
		first.expectClosed()

		c, start := served(dialKafka(first.T, cluster, 1)), time.Now()
		c.conn.Write([]byte{0, 0, 0x20, 1}) // 8 KiB and a byte
		c.expectClosed()
		c.expect(time.Since(start), time.Duration(0))
	}, func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth, c.MaxConnections = "scram", password, true, 16
	})
}

func TestACLFilters(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		const javaHost = "2001:db8:0:0:0:0:0:1"
		for host, want := range map[string]protocol.Code{"*": protocol.OK, javaHost: protocol.OK, "": protocol.InvalidRequest} {
			rule := protocol.ACL{ResourceType: 2, Name: "t", PatternType: 3, Principal: "User:app", Host: host, Operation: 3, Permission: 3}
			c.expect(call[protocol.CreateACLsResponse](c, protocol.CreateACLs, &protocol.CreateACLsRequest{ACLs: []protocol.ACL{rule}}).Results[0].Code, want)
		}
		deletes := func(f protocol.ACLFilter, want int) {
			c.Helper()
			f.ResourceType, f.PatternType, f.Operation, f.Permission = 1, 1, 1, 1 // any
			resp := call[protocol.DeleteACLsResponse](c, protocol.DeleteACLs, &protocol.DeleteACLsRequest{Filters: []protocol.ACLFilter{f}})
			c.expect(len(resp.Results[0].ACLs), want)
		}
		deletes(protocol.ACLFilter{Name: new("")}, 0)
		deletes(protocol.ACLFilter{Principal: new("")}, 0)
		deletes(protocol.ACLFilter{Host: new("")}, 0)
		deletes(protocol.ACLFilter{Host: new(javaHost)}, 1)
		deletes(protocol.ACLFilter{}, 1)
	})
}

func TestRepeatedChangesAreAudited(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
		time.Sleep(time.Second)
		call[protocol.ListGroupsResponse](c, protocol.ListGroups, &protocol.ListGroupsRequest{}) // as a tool does
		for range 2 {
			call[protocol.OffsetCommitResponse](c, protocol.OffsetCommit, &protocol.OffsetCommitRequest{Group: "g", Generation: -1, Topics: byID(c.describe().ID, protocol.Commit{})})
			call[protocol.OffsetDeleteResponse](c, protocol.OffsetDelete, &protocol.OffsetDeleteRequest{Group: "g", Topics: inTopic[int32](0)})
			call[protocol.DeleteGroupsResponse](c, protocol.DeleteGroups, &protocol.DeleteGroupsRequest{Groups: []string{"g"}})
			call[protocol.DeleteRecordsResponse](c, protocol.DeleteRecords, &protocol.DeleteRecordsRequest{Topics: inTopic(protocol.PartitionOffset{Offset: -1})})
		}
		var trail wire.ReadAuditResponse
		c.expect(cluster.Call(1, &wire.ReadAuditRequest{From: -1}, &trail), nil)
		for _, action := range []string{`"group.seek"`, `"group.delete-offsets"`, `"group.delete"`, `"topic.trim"`} {
			if n := bytes.Count(trail.Lines, []byte(action)); n != 4 {
				c.Errorf("%d records of %s, want 2 requests and their outcomes", n, action)
			}
		}
	}, func(c *broker.Config, _ *broker.Env) { c.Audit = true })
}

func TestAuditedTrimsFitTheMetadataQueue(t *testing.T) {
	testenv.Medium(t)
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c = dialKafka(c.T, cluster, int(c.describe().Partitions[0].Leader))
		cluster.Net.SetDelay(5 * time.Millisecond)
		req := &protocol.DeleteRecordsRequest{Topics: inTopic(make([]protocol.PartitionOffset, 5000)...)}
		for _, p := range call[protocol.DeleteRecordsResponse](c, protocol.DeleteRecords, req).Topics[0].Partitions {
			c.expect(p.Code, protocol.OK)
		}
	}, func(c *broker.Config, _ *broker.Env) { c.Audit = true })
}
