package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// callAsAdmin sends one request to one broker, without retries.
func (s *secured) callAsAdmin(node int, req wire.Message) error {
	c, err := rpc.Dial(s.t.Context(), s.Net, testcluster.Addr(node), rpc.DialOptions{Credentials: &wire.Credentials{User: "admin", Password: canary}})
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Do(s.t.Context(), req, req.API().NewResponse())
}

// Each request is repeated at another broker, as after a lost response.
func TestSecurityAuditsRetriesOnce(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		p := wire.PartitionID{Topic: s.orders}
		rule := []wire.ACL{{Principal: "alice", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead}}
		f := func(record string, req wire.Message) {
			s.t.Helper()
			before := len(s.trail()[record])
			s.want(nil, s.callAsAdmin(1, req))
			s.want(nil, s.callAsAdmin(2, req))
			if n := len(s.trail()[record]) - before; n != 1 {
				s.t.Errorf("%d records of %q", n, record)
			}
		}
		last := wire.UUID{14: 0xff}
		id := func() wire.UUID { last[15]++; return last }
		f("topic.create t", &wire.CreateTopicRequest{Request: id(), Name: "t", Partitions: 1})
		f("topic.alter t", &wire.AlterTopicRequest{Request: id(), Action: wire.TopicConfigure, Name: "t", Set: []wire.Setting{{Key: "flush", Value: "sync"}}})
		f("topic.add-partitions t", &wire.AlterTopicRequest{Request: id(), Action: wire.TopicAddPartitions, Name: "t", Partitions: 2})
		f("acl.create t", &wire.AlterACLsRequest{Add: rule})
		f("acl.delete t", &wire.AlterACLsRequest{Remove: rule})
		f("user.delete alice", &wire.AlterUserRequest{Request: id(), Action: wire.UserDelete, User: wire.User{Name: "alice"}})
		f("partition.transfer-leader orders", &wire.AlterClusterRequest{Request: id(), Action: wire.ClusterTransferLeader, Partition: p, Node: s.Broker(1).Image().Partition(p).Leader%3 + 1})
		f("partition.move ", &wire.AlterClusterRequest{Request: id(), Action: wire.ClusterMove, Moves: []wire.PartitionMove{{ID: p, Replicas: []wire.NodeID{1, 2}}}})
		f("cluster.set ", &wire.AlterClusterRequest{Request: id(), Action: wire.ClusterSetThrottle, Value: 1 << 20})
		f("cluster.voters ", &wire.AlterClusterRequest{Request: id(), Action: wire.ClusterSetVoters, Nodes: []wire.NodeID{1, 2, 3}})
		f("node.drain 3", &wire.AlterClusterRequest{Request: id(), Action: wire.ClusterDrain, Node: 3})
		f("node.drain 3", &wire.AlterClusterRequest{Request: id(), Action: wire.ClusterUndrain, Node: 3})
		f("topic.delete orders", &wire.DeleteTopicRequest{Request: id(), ID: s.orders})
	})
}

func requested(records []wire.AuditRecord) (n int) {
	for _, r := range records {
		if r.Outcome == "requested" {
			n++
		}
	}
	return n
}

func TestSecurityAuditsChangesOutsideTheMetadata(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.want(nil, s.produce(s.admin, 2))
		for _, to := range []wire.Offset{1, 2, 1, 1} {
			s.want(nil, s.admin.SetGroupOffsets(ctx, "g", client.GroupOffset{Topic: "orders", Offset: to}))
		}
		// One trim that is retried through a failover.
		leader := int(s.Broker(1).Image().Partition(wire.PartitionID{Topic: s.orders}).Leader)
		s.want(wire.CodeNotLeader, s.callAsAdmin(leader%3+1, &wire.TrimRequest{Topic: s.orders, Before: 1}))
		s.Kill(leader)
		time.Sleep(11 * time.Second)
		_, err := s.admin.Trim(ctx, "orders", 0, 1)
		s.want(nil, err)

		trail, seeks := s.trail(), ""
		for _, r := range trail["group.seek g"] {
			if r.Outcome == "requested" {
				seeks += strings.TrimPrefix(r.Detail, "orders/0 to")
			}
		}
		if trims := requested(trail["topic.trim orders"]); seeks != " 1 2 1 1" || trims != 1 {
			s.t.Errorf("recorded seeks to%s and %d trims", seeks, trims)
		}
	})
}

func TestSecurityAuditsRefusedRequests(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		conn := s.aliceConn()
		s.want(wire.CodeTopicRecreated, conn.Do(ctx, &wire.TrimRequest{Topic: 99999}, &wire.TrimResponse{}))
		s.want(wire.CodeTopicRecreated, conn.Do(ctx, &wire.CompactRequest{ID: wire.PartitionID{Topic: 99999}, Target: -1}, &wire.CompactResponse{}))
		for i := range 400 {
			s.want(wire.CodeDenied, conn.Do(ctx, &wire.DescribeGroupRequest{Group: fmt.Sprint("\r\n\x1b[2J", i)}, &wire.DescribeGroupResponse{}))
		}
		for _, pause := range []time.Duration{0, 0, 61 * time.Second} { // a retry, and a new attempt
			time.Sleep(pause)
			s.want(wire.CodeUnknownPartition, s.callAsAdmin(1, &wire.TrimRequest{Topic: s.orders, Partition: 99}))
		}
		trail, denials := s.trail(), int64(0)
		delete(trail, "login ")
		for _, records := range trail {
			for _, r := range records {
				if denials += r.Count; (r.Principal == "alice") != (r.Outcome == "denied") {
					s.t.Errorf("unexpected record %+v", r)
				}
			}
		}
		if trims := requested(trail["topic.trim orders"]); denials != 400 || len(trail) > 300 || trims != 2 {
			s.t.Errorf("%d denials in %d kinds of record, and %d trims", denials, len(trail), trims)
		}
	})
}

func TestSecurityAuditChainOutlivesRetention(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.trail()
		s.want(nil, s.admin.AlterTopic(ctx, "@audit", client.TopicChange{Set: []wire.Setting{{Key: "retention.age", Value: "5s"}}}))
		var chain wire.AuditChain
		s.want(nil, s.admin.ReadAudit(ctx, time.Time{}, chain.Next))
		s.Await("the audit topic is empty", func() bool {
			v := s.Broker(1).Set().Replica(wire.PartitionID{Topic: coord.AuditTopic}).View()
			return v.Start == v.End
		})
		s.allow(wire.OpRead)
		want := chain.Seq + 1
		if s.want(nil, s.admin.ReadAudit(ctx, time.Time{}, chain.Next)); chain.Seq != want {
			s.t.Errorf("the chain ends at %d, want %d", chain.Seq, want)
		}
	})
}

func TestSecurityAuditShowsLostRecords(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		p := wire.PartitionID{Topic: coord.AuditTopic}
		s.trail()
		s.want(nil, s.admin.AlterTopic(ctx, "@audit", client.TopicChange{Set: []wire.Setting{{Key: "min.insync.replicas", Value: "1"}}, Replication: 3}))
		s.want(nil, s.admin.MovePartitions(ctx, []wire.PartitionMove{{ID: p, Replicas: []wire.NodeID{2, 3}}}, false))
		s.Await("the move has ended", func() bool { return len(s.Broker(1).Image().Partition(p).Replicas) == 2 })
		s.Stop(3)
		s.allow(wire.OpRead) // only node 2 stores its record
		lost := s.trail()["acl.create ord"][0]
		s.Kill(2)
		s.Restart(3)
		s.Await("the audit topic is offline", func() bool { return s.Broker(1).Image().Partition(p).Leader == wire.NoNode })
		s.want(nil, s.admin.ElectUnclean(ctx, p, false))
		var chain wire.AuditChain
		var r wire.AuditRecord
		err := s.admin.ReadAudit(ctx, time.Time{}, func(line []byte) error {
			s.want(nil, json.Unmarshal(line, &r))
			return chain.Next(line)
		})
		if err == nil || r.Prev != lost.Hash {
			s.t.Errorf("record %d was lost, but verification gives %v at %+v", lost.Seq, err, r)
		}

		// Sequence numbers now run ahead of offsets.
		for n := range 3 {
			s.want(nil, s.alter("orders", fmt.Sprintf("retention.age=%dd", n+1)))
		}
		changes := s.scan(0)
		for i, seq := range changes {
			if got := s.scan(seq); !slices.Equal(got, changes[i:]) {
				s.t.Errorf("from record %d: got %v, want %v", seq, got, changes[i:])
			}
		}
	})
}

// scan returns the sequence numbers of the trail from start on.
func (s *secured) scan(start int64) (numbers []int64) {
	s.want(nil, s.admin.Operator().ScanAudit(s.t.Context(), client.AuditOptions{Start: start}, func(line []byte) error {
		var r wire.AuditRecord
		err := json.Unmarshal(line, &r)
		numbers = append(numbers, r.Seq)
		return err
	}))
	return numbers
}

func TestAuditedEventsSurviveACrash(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.callAsAdmin(1, &wire.AlterTopicRequest{Action: wire.TopicConfigure, Name: "orders", Set: []wire.Setting{{Key: "audit", Value: "on"}}}))
		s.allow(wire.OpWrite)
		s.want(nil, s.produce(s.alice, 5))
		s.want(wire.CodeDenied, s.aliceConn().Do(ctx, &wire.DescribeGroupRequest{Group: "g"}, &wire.DescribeGroupResponse{}))
		s.Kill(1)
		s.Restart()
		trail, writes, interrupted := s.trail(), int64(0), 0
		for _, r := range trail["write orders"] {
			writes += r.Count
			if r.Outcome == "unknown" && r.Principal == "alice" {
				interrupted++
			}
		}
		if writes != 5 || interrupted != 1 || len(trail["describe g"]) != 1 {
			t.Errorf("the trail has the writes %+v and the denials %+v", trail["write orders"], trail["describe g"])
		}
	})
}
