package kafkaclients

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (s *session) idOf(topic string) [16]byte {
	newer := *s
	newer.version = 12
	return call[*kmsg.MetadataResponse](&newer, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).Topics[0].TopicID
}

// heartbeatUntil sends heartbeats until the member has partitions of so many topics.
func (s *session) heartbeatUntil(req *kmsg.ConsumerGroupHeartbeatRequest, topics int) {
	s.Helper()
	req.RebalanceTimeoutMillis, req.Topics = 60000, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	s.eventually("the assignment", func() bool {
		var resp *kmsg.ConsumerGroupHeartbeatResponse
		s.succeeds(func() int16 {
			resp = call[*kmsg.ConsumerGroupHeartbeatResponse](s, req)
			return resp.ErrorCode
		})
		req.MemberID, req.MemberEpoch = *resp.MemberID, resp.MemberEpoch
		return resp.Assignment == nil || len(resp.Assignment.Topics) == topics
	})
}

func (s *session) describeConsumers(group string) kmsg.ConsumerGroupDescribeResponseGroup {
	return call[*kmsg.ConsumerGroupDescribeResponse](s, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}, IncludeAuthorizedOperations: true}).Groups[0]
}

func (s *session) useConsumerGroup() {
	req := &kmsg.ConsumerGroupHeartbeatRequest{Group: s.name, SubscribedTopicNames: []string{s.name}}
	if s.version > 0 {
		req.MemberID = "m"
	}
	s.heartbeatUntil(req, 1)
	s.equal("target", s.describeConsumers(s.name).Members[0].TargetAssignment.TopicPartitions[0].Partitions, []int{0, 1})
	req.MemberEpoch = -1
	s.heartbeatUntil(req, 0)
}

func TestRegularExpressionsFollowACLs(t *testing.T) {
	c := startSecured(t)
	c.teralog("", "acl allow --principal app --group g --op read")
	s := c.newSession()
	s.logIn()
	s.version = 1
	call[*kmsg.FindCoordinatorResponse](s, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
	named := &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", SubscribedTopicNames: []string{"secret"}}
	c.equal("a subscription by name", call[*kmsg.ConsumerGroupHeartbeatResponse](s, named).ErrorCode, 29)
	req := &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: "m", SubscribedTopicRegex: new(".*")}
	s.heartbeatUntil(req, 1)
	c.equal("operations", s.describeConsumers("g").AuthorizedOperations, 1<<3|1<<8) // read and describe
	c.teralog("", "acl allow --principal app --topic secret --op read")
	s.heartbeatUntil(req, 2)
	c.teralog("", "acl deny --principal app --topic secret --op all")
	c.equal("a description with a hidden topic", s.describeConsumers("g").ErrorCode, 29)
	s.heartbeatUntil(req, 1)

	alter := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: 32, ResourceName: "g",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.session.timeout.ms", Value: new("50000")}}}}}
	c.equal("settings without the right", call[*kmsg.IncrementalAlterConfigsResponse](s, alter).Resources[0].ErrorCode, 30)
	c.teralog("", "acl allow --principal app --group g --op alter-configs")
	c.equal("settings with it", call[*kmsg.IncrementalAlterConfigsResponse](s, alter).Resources[0].ErrorCode, 0)
}

// owners follows the rebalance callbacks of a group's members.
type owners struct {
	*cluster
	mu sync.Mutex
	of map[int32]*kgo.Client
}

func (o *owners) join(options ...kgo.Opt) *kgo.Client {
	each := func(f func(*kgo.Client, int32)) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, member *kgo.Client, topics map[string][]int32) {
			o.mu.Lock()
			defer o.mu.Unlock()
			for _, p := range topics["t"] {
				f(member, p)
			}
		}
	}
	return o.franz(append(options, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.HeartbeatInterval(200*time.Millisecond),
		kgo.OnPartitionsAssigned(each(func(member *kgo.Client, p int32) {
			if o.of[p] != nil {
				o.Errorf("partition %d has two owners", p)
			}
			o.of[p] = member
		})),
		kgo.OnPartitionsRevoked(each(func(_ *kgo.Client, p int32) { delete(o.of, p) })),
		kgo.OnPartitionsLost(each(func(_ *kgo.Client, p int32) { o.Errorf("partition %d was lost", p) })))...)
}

func (o *owners) balanced() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	members := map[*kgo.Client]bool{}
	for _, m := range o.of {
		members[m] = true
	}
	return len(o.of) == 6 && len(members) == 3
}

func TestRollingChangeOfProtocol(t *testing.T) {
	require(t)
	onClusters(t, func(c *cluster) {
		c.teralog("", "topic create t -p 6")
		o := &owners{cluster: c, of: map[int32]*kgo.Client{}}
		members := []*kgo.Client{o.join(), o.join(), o.join()}
		roll := func(protocol string, option kgo.Opt) {
			for i, m := range members {
				c.eventually("a balance", o.balanced)
				m.Close()
				members[i] = o.join(option)
			}
			c.eventually(protocol, func() bool {
				return o.balanced() && strings.Contains(c.teralog("", "group ls -o json"), fmt.Sprintf("%q", protocol))
			})
		}
		roll("consumer-kip848", kgo.ServerSideBalancer())
		roll("consumer", kgo.Balancers(kgo.RangeBalancer()))
	})
}
