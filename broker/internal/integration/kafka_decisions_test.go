package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// An aclScene is a broker with logins and the topic "t".
type aclScene struct {
	*kafkaClient // of a superuser
	cluster      *testcluster.Cluster
	native       func(req, resp wire.Message)
	users        int
}

func inACLScene(t *testing.T, f func(*aclScene)) {
	asAdmin(t, func(cluster *testcluster.Cluster, c *kafkaClient, native func(req, resp wire.Message)) {
		c.create()
		f(&aclScene{kafkaClient: c, cluster: cluster, native: native})
	})
}

func allowing(op wire.Op, kind wire.ResourceType, name string) wire.ACL {
	return wire.ACL{Op: op, Type: kind, Name: name}
}

func denying(op wire.Op, kind wire.ResourceType, name string) wire.ACL {
	return wire.ACL{Op: op, Type: kind, Name: name, Deny: true}
}

// newUser returns the name of a user who has only the given rules.
func (s *aclScene) newUser(rules ...wire.ACL) string {
	s.users++
	name := fmt.Sprint("user", s.users)
	s.expect(s.alterUser(upsert(name)), protocol.OK)
	for _, rule := range rules {
		rule.Principal = name
		s.native(&wire.AlterACLsRequest{Add: []wire.ACL{rule}}, new(wire.AlterACLsResponse))
	}
	return name
}

func (s *aclScene) clientWith(rules ...wire.ACL) *kafkaClient {
	name := s.newUser(rules...)
	return dialKafka(s.T, s.cluster, 1).logInAs(name)
}

func (c *kafkaClient) tryDelete(ref protocol.TopicRef) protocol.DeletedTopic {
	return call[protocol.DeleteTopicsResponse](c, protocol.DeleteTopics, &protocol.DeleteTopicsRequest{Topics: []protocol.TopicRef{ref}}).Topics[0]
}

func TestDeletionNeedsDescribe(t *testing.T) {
	inACLScene(t, func(s *aclScene) {
		name := s.newUser(allowing(wire.OpAll, wire.ResourceTopic, "t"), denying(wire.OpDescribe, wire.ResourceTopic, "t"))
		c := dialKafka(s.T, s.cluster, 1).logInAs(name)
		s.expect(c.tryDelete(protocol.TopicRef{Name: "t"}).Code, protocol.TopicAuthorizationFailed)
		byID := c.tryDelete(protocol.TopicRef{ID: s.describe().ID})
		s.expect([]any{byID.Code, byID.Name, byID.Message}, []any{protocol.TopicAuthorizationFailed, "", "the client may not describe the topic with this id"})

		conn, err := rpc.Dial(s.Context(), s.cluster.Net, testcluster.Addr(1), rpc.DialOptions{Credentials: &wire.Credentials{User: name, Password: everyPassword}})
		s.expect(err, nil)
		defer conn.Close()
		var meta wire.MetadataResponse
		s.native(&wire.MetadataRequest{Topics: []string{"t"}}, &meta)
		deletion := &wire.DeleteTopicRequest{Request: wire.UUID{1}, ID: meta.Topics[0].ID}
		s.expect(wire.CodeOf(conn.Do(s.Context(), deletion, new(wire.DeleteTopicResponse))), wire.CodeDenied)
		s.expect(s.describe().Code, protocol.OK)

		s.native(deletion, new(wire.DeleteTopicResponse))
		purge := &wire.AlterTopicRequest{Request: wire.UUID{2}, Action: wire.TopicPurge, Name: "t"}
		s.expect(wire.CodeOf(conn.Do(s.Context(), purge, new(wire.AlterTopicResponse))), wire.CodeDenied)
	})
}

func TestKafkaDeletionRights(t *testing.T) {
	inACLScene(t, func(s *aclScene) {
		f := func(topic string, want protocol.Code, rules ...wire.ACL) {
			s.Helper()
			s.create()
			s.expect(s.clientWith(rules...).tryDelete(protocol.TopicRef{Name: topic}).Code, want)
		}
		describe, onCluster := allowing(wire.OpDescribe, wire.ResourceTopic, "*"), allowing(wire.OpDelete, wire.ResourceCluster, "")

		f("t", protocol.OK, allowing(wire.OpDelete, wire.ResourceTopic, "t"))
		f("t", protocol.TopicAuthorizationFailed, describe)
		f("missing", protocol.TopicAuthorizationFailed)
		f("missing", protocol.UnknownTopicOrPartition, describe)
		f("t", protocol.OK, onCluster)
		f("t", protocol.TopicAuthorizationFailed, onCluster, denying(wire.OpDelete, wire.ResourceTopic, "t"))
	})
}

func TestKafkaListsAllGroupsToClusterDescriber(t *testing.T) {
	inACLScene(t, func(s *aclScene) {
		call[protocol.FindCoordinatorResponse](s.kafkaClient, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
		time.Sleep(2 * time.Second)
		for _, group := range []string{"g", "h"} {
			req := &protocol.OffsetCommitRequest{Group: group, Generation: -1, Topics: byID(s.describe().ID, protocol.Commit{})}
			s.expect(call[protocol.OffsetCommitResponse](s.kafkaClient, protocol.OffsetCommit, req).Topics[0].Partitions[0].Code, protocol.OK)
		}
		listed := func(rules ...wire.ACL) int {
			return len(call[protocol.ListGroupsResponse](s.clientWith(rules...), protocol.ListGroups, new(protocol.ListGroupsRequest)).Groups)
		}
		s.expect(listed(), 0)
		s.expect(listed(allowing(wire.OpRead, wire.ResourceGroup, "g")), 1)
		s.expect(listed(allowing(wire.OpDescribe, wire.ResourceCluster, "")), 2)
	})
}

func TestKafkaCreationShowsSettingsOnlyWithTheirRight(t *testing.T) {
	inACLScene(t, func(s *aclScene) {
		f := func(topic string, op wire.Op, shown bool) {
			req := &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{{Name: topic, Partitions: 1, Replicas: 1}}}
			r := call[protocol.CreateTopicsResponse](s.clientWith(allowing(op, wire.ResourceTopic, topic)), protocol.CreateTopics, req).Topics[0]
			s.expect([]any{r.Code, len(r.Configs) > 0}, []any{protocol.OK, shown})
		}
		f("a", wire.OpAll, true)
		f("b", wire.OpCreate, false)
	})
}

func TestKafkaProducerIDNeedsARightToWrite(t *testing.T) {
	inACLScene(t, func(s *aclScene) {
		f := func(want protocol.Code, rules ...wire.ACL) {
			s.Helper()
			req := &protocol.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}
			s.expect(call[protocol.InitProducerIDResponse](s.clientWith(rules...), protocol.InitProducerID, req).Code, want)
		}
		write := allowing(wire.OpWrite, wire.ResourceTopic, "future")

		f(protocol.OK, write)
		f(protocol.OK, allowing(wire.OpIdempotentWrite, wire.ResourceCluster, ""))
		f(protocol.ClusterAuthorizationFailed, allowing(wire.OpRead, wire.ResourceTopic, "t"))
		f(protocol.ClusterAuthorizationFailed, write, denying(wire.OpAll, wire.ResourceTopic, "*"))
	})
}

// Clients report the resource that the code names, and only some denials end a producer.
func TestKafkaDeniesTransactionThenGroupThenTopic(t *testing.T) {
	inACLScene(t, func(s *aclScene) {
		id := s.describe().ID
		codes := func(rules ...wire.ACL) []protocol.Code {
			c := s.clientWith(rules...)
			staged := []protocol.OffsetTopic[protocol.TxnCommit]{{Name: "t", Partitions: []protocol.TxnCommit{{}}}}
			return []protocol.Code{
				call[protocol.TxnPartitionsResponse](c, protocol.AddPartitionsToTxn, &protocol.AddPartitionsToTxnRequest{TransactionalID: "x", Topics: inTopic[int32](0)}).Topics[0].Partitions[0].Code,
				call[protocol.TxnResponse](c, protocol.AddOffsetsToTxn, &protocol.AddOffsetsToTxnRequest{TransactionalID: "x", Group: "g"}).Code,
				call[protocol.TxnOffsetCommitResponse](c, protocol.TxnOffsetCommit, &protocol.TxnOffsetCommitRequest{TransactionalID: "x", Group: "g", Topics: staged}).Topics[0].Partitions[0].Code,
				call[protocol.OffsetCommitResponse](c, protocol.OffsetCommit, &protocol.OffsetCommitRequest{Group: "g", Topics: byID(id, protocol.Commit{})}).Topics[0].Partitions[0].Code,
			}
		}
		const txn, group, topic = protocol.TransactionalIDAuthorizationFailed, protocol.GroupAuthorizationFailed, protocol.TopicAuthorizationFailed
		s.expect(codes(), []protocol.Code{txn, txn, txn, group})
		s.expect(codes(allowing(wire.OpWrite, wire.ResourceTxnID, "x")), []protocol.Code{topic, group, group, group})
	})
}

func TestKafkaMetadataByIDIsDenied(t *testing.T) {
	inACLScene(t, func(s *aclScene) {
		req := &protocol.MetadataRequest{Topics: []protocol.MetadataQuery{{ID: s.describe().ID}}}
		r := call[protocol.MetadataResponse](s.clientWith(), protocol.Metadata, req).Topics[0]
		s.expect([]any{r.Code, r.Name}, []any{protocol.TopicAuthorizationFailed, ""})
	})
}
