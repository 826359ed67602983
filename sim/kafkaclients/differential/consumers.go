package differential

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The member epochs with which a heartbeat joins, leaves, or leaves until a restart.
const (
	joinEpoch  = 0
	leaveEpoch = -1
	pauseEpoch = -2
)

// unassignedEpoch precedes every assignment. No other is stale on both sides for
// certain, since the brokers do not raise their epochs equally often.
const unassignedEpoch = 1

var consumerActions = []action{
	{"ConsumerGroupHeartbeat", memberParam + "do=beat|beat|beat|beat|beat|rejoin|subscribe|leave|pause topics=a|a|ab static=no|no|yes assignor=default|default|uniform|range",
		"unknown-group empty-group unknown-member stale-generation future-generation no-member no-topics no-timeout owns-at-join unknown-assignor bad-pattern empty-instance empty-rack taken-instance",
		consumerGroupHeartbeat},
	{"ConsumerGroupDescribe", "operations=no|yes", "unknown-group empty-group twice", consumerGroupDescribe},
}

// consumerGroupHeartbeat joins if the member is not in the group. Which partitions a
// member gets is the assignor's choice, so only those of all members are compared.
func consumerGroupHeartbeat(s *side) {
	m, who := s.member(), s.sender()
	req := &kmsg.ConsumerGroupHeartbeatRequest{Group: s.groupName(), MemberID: who.id, MemberEpoch: who.epoch, RebalanceTimeoutMillis: -1, Topics: m.owned}
	joins := !s.errs("unknown-member") && (m.epoch <= 0 || s.is("do", "rejoin"))
	switch {
	case joins && (s.errs("unknown-group") || s.errs("no-member") && m.id != ""):
		return // it would add a member that no step controls
	case joins:
		s.fillJoin(req, m)
	case s.is("do", "leave"):
		req.MemberEpoch, req.Topics = leaveEpoch, nil
	case s.is("do", "pause") && m.instance != nil:
		req.MemberEpoch, req.InstanceID, req.Topics = pauseEpoch, m.instance, nil
	case s.is("do", "subscribe"):
		req.SubscribedTopicNames = s.subscription()
	}
	req.MemberID = unless(s, req.MemberID, "no-member", "")
	req.ServerAssignor = unless(s, req.ServerAssignor, "unknown-assignor", new("other"))
	req.InstanceID = unless(s, req.InstanceID, "empty-instance", new(""))
	req.RackID = unless(s, nil, "empty-rack", new(""))
	req.SubscribedTopicRegex = unless(s, nil, "bad-pattern", new("("))

	resp := ask[*kmsg.ConsumerGroupHeartbeatResponse](s, req)
	switch {
	case resp.ErrorCode == 0 && !s.errs("unknown-member"):
		if joins {
			m.id, m.instance, m.owned = *cmp.Or(resp.MemberID, &req.MemberID), req.InstanceID, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			s.aliases[m.id], m.previousEpoch = m.name, unassignedEpoch
		}
		m.epoch = resp.MemberEpoch
		m.own(resp.Assignment)
	case s.errs("") && (resp.ErrorCode == kerr.FencedMemberEpoch.Code || resp.ErrorCode == kerr.UnknownMemberID.Code || resp.ErrorCode == kerr.GroupIDNotFound.Code):
		m.epoch = joinEpoch
	}
	if m.epoch <= 0 {
		m.epoch, m.previousEpoch, m.owned = -1, 0, nil
		m.id = ""
	}
	resp.Assignment = nil
	s.observeResponse(resp)
	if resp.ErrorCode == 0 {
		// After a subscription has changed or differed, it is the assignor's choice who waits for whom.
		if req.SubscribedTopicNames != nil {
			s.resubscribed = s.resubscribed || s.subscribed != "" && s.subscribed != s.arg("topics")
			s.subscribed = s.arg("topics")
		}
		if m.id == "" || s.resubscribed {
			s.finishRebalance()
		} else {
			s.catchUp(m)
		}
	}
	s.observeGroup()
	if strings.HasPrefix(s.group, "consumer/Stable") {
		s.observe("Owned", s.ownedPartitions())
	}
}

// ownedPartitions lists the partitions of all members.
func (s *side) ownedPartitions() (owned []string) {
	for _, m := range s.members {
		for _, t := range m.owned {
			for _, partition := range t.Partitions {
				owned = append(owned, fmt.Sprint(s.describe(t.TopicID), "/", partition))
			}
		}
	}
	return owned
}

// catchUp sends heartbeats until m has done its part of a rebalance. Kafka computes
// an assignment at the next heartbeat, and Teralog after a delay.
func (s *side) catchUp(m *member) {
	beat := func() {
		req := &kmsg.ConsumerGroupHeartbeatRequest{Group: s.prefix + "g", MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: -1, Topics: m.owned}
		if resp := check[*kmsg.ConsumerGroupHeartbeatResponse](s, req); resp.ErrorCode == 0 {
			m.epoch = resp.MemberEpoch
			m.own(resp.Assignment)
		}
	}
	beat()
	s.await("Assignment", func() bool {
		state, _ := s.describeGroup()
		return state != "consumer/Assigning"
	})
	beat()
	beat()
}

// followTopics has the members of a consumer group adapt to a change of topics.
func (s *side) followTopics() {
	if !strings.HasPrefix(s.group, "consumer/") {
		return
	}
	time.Sleep(time.Second + 4*s.grace) // Teralog looks for changes once a second
	s.finishRebalance()
	s.observeGroup()
}

// finishRebalance gives each member two turns: to release partitions, and to take them.
func (s *side) finishRebalance() {
	for range 2 {
		for _, m := range s.members {
			if m.id != "" {
				s.catchUp(m)
			}
		}
	}
}

func (s *side) subscription() (topics []string) {
	for _, name := range s.arg("topics") {
		topics = append(topics, s.prefix+string(name))
	}
	return topics
}

func (s *side) fillJoin(req *kmsg.ConsumerGroupHeartbeatRequest, m *member) {
	req.MemberID, req.MemberEpoch, req.InstanceID = cmp.Or(m.id, s.prefix+m.name), joinEpoch, m.instance
	if m.id == "" && m.instance != nil { // a restart
		s.counter++
		req.MemberID += string(rune('A' + s.counter%26))
	} else if m.id == "" && s.flag("static") {
		req.InstanceID = new(s.prefix + "i" + m.name[1:])
	}
	if other := s.members["m1"]; s.errs("taken-instance") && m.id == "" && other != nil && other.id != "" && other.instance != nil {
		req.InstanceID = other.instance
	}
	req.RebalanceTimeoutMillis = unless[int32](s, sessionMillis, "no-timeout", -1)
	req.SubscribedTopicNames = unless(s, s.subscription(), "no-topics", nil)
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if s.errs("owns-at-join") {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: s.topicNamed("a").id, Partitions: []int32{0}})
	}
	if s.assignor = cmp.Or(s.assignor, s.arg("assignor")); s.assignor != "default" {
		req.ServerAssignor = &s.assignor
	}
}

// own takes a response's assignment, which is nil if that has not changed.
func (m *member) own(a *kmsg.ConsumerGroupHeartbeatResponseAssignment) {
	if a == nil {
		return
	}
	m.owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, t := range a.Topics {
		m.owned = append(m.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
	}
}

func consumerGroupDescribe(s *side) {
	resp := ask[*kmsg.ConsumerGroupDescribeResponse](s, &kmsg.ConsumerGroupDescribeRequest{Groups: repeated(s, s.groupName()), IncludeAuthorizedOperations: s.flag("operations")})
	for _, g := range resp.Groups {
		for i := 0; i < len(g.Members) && len(g.Members) > 1; i++ {
			g.Members[i].Assignment.TopicPartitions, g.Members[i].TargetAssignment.TopicPartitions = nil, nil
		}
	}
	s.observeResponse(resp)
}
