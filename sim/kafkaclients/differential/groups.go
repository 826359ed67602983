package differential

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A sequence has one group with at most two members. With more, Kafka picks a leader at random.
const (
	memberParam = "member=m1|m1|m2 "
	// senderMistakes are those that groupName and sender make.
	senderMistakes = "unknown-group empty-group unknown-member stale-generation future-generation wrong-instance "
	commitParams   = partitionParam + "member=none|m1|m1|m2 metadata=null|empty|text epoch=none|current "
	commitMistakes = partitionMistakes + senderMistakes + "long-metadata negative-offset "
)

var offsetActions = []action{
	{"OffsetCommit", commitParams, commitMistakes + "any-version", offsetCommit},
	{"OffsetFetch", partitionParam + "member=none|none|m1 all=no|no|yes stable=no|yes", partitionMistakes + senderMistakes + "twice", offsetFetch},
	{"OffsetDelete", partitionParam, partitionMistakes + "unknown-group empty-group", offsetDelete},
	{"FindCoordinator", "type=group|txn", "empty-group unknown-type", findCoordinator},
	{"DescribeGroups", "operations=no|yes", "unknown-group empty-group twice", describeGroups},
	{"ListGroups", "state=any|any|Stable|empty|PreparingRebalance type=any|any|classic|Consumer|share", "unknown-state unknown-type", listGroups},
	{"DeleteGroups", "", "unknown-group empty-group twice", deleteGroups},
}

// A credential is how a request names a member. The epoch is a classic group's generation.
type credential struct {
	id       string
	epoch    int32
	instance *string
}

// A member is a client of the group, in any protocol.
type member struct {
	credential
	name          string
	conn          conn // for requests that wait, and for a share session
	previousEpoch int32
	classic       classicMember
	owned         []kmsg.ConsumerGroupHeartbeatRequestTopic
	share         shareSession
}

func (m *member) setEpoch(epoch int32) {
	if epoch != m.epoch {
		m.previousEpoch, m.epoch = m.epoch, epoch
	}
}

// groupName returns the step's group. The empty name belongs to no sequence, so
// actions must not let a broker create that group.
func (s *side) groupName() string {
	return unless(s, s.prefix+unless(s, "g", "unknown-group", "unknown"), "empty-group", "")
}

func (s *side) member() *member {
	name := s.arg("member")
	if s.members[name] == nil {
		s.members[name] = &member{name: name, credential: credential{epoch: -1}, conn: conn{Endpoint: s.client.Endpoint, clientID: s.prefix + name}}
	}
	return s.members[name]
}

// sender returns what the step's request says about its member.
func (s *side) sender() credential {
	m := s.member()
	c := m.credential
	if c.id == "" {
		c = credential{epoch: -1}
	}
	switch mistake := s.step.args["mistake"]; {
	case mistake == "unknown-member":
		c.id, c.epoch = "stranger", max(c.epoch, 1)
	case c.id == "":
	case mistake == "stale-generation" && m.previousEpoch > 0:
		c.epoch = m.previousEpoch
	case mistake == "future-generation":
		c.epoch += 50
	case mistake == "wrong-instance":
		c.instance = new(s.prefix + "i9")
	}
	return c
}

// describeGroup returns the type and state of the sequence's group, and its number of members.
func (s *side) describeGroup() (state string, members int) {
	names := []string{s.prefix + "g"}
	if g := check[*kmsg.ConsumerGroupDescribeResponse](s, &kmsg.ConsumerGroupDescribeRequest{Groups: names}).Groups[0]; g.ErrorCode == 0 {
		return "consumer/" + g.State, len(g.Members)
	}
	if g := check[*kmsg.DescribeGroupsResponse](s, &kmsg.DescribeGroupsRequest{Groups: names}).Groups[0]; g.ErrorCode == 0 {
		return "classic/" + g.State, len(g.Members)
	}
	if g := check[*kmsg.ShareGroupDescribeResponse](s, &kmsg.ShareGroupDescribeRequest{GroupIDs: names}).Groups[0]; g.ErrorCode == 0 {
		return "share/" + g.GroupState, len(g.Members)
	}
	return "", 0
}

func (s *side) observeGroup() {
	state, members := s.describeGroup()
	s.group = fmt.Sprintf("%s/%d", cmp.Or(state, "missing"), members)
	s.observe("Group", s.group)
}

// removeMembers empties the sequence's groups and deletes them.
func removeMembers(s *side) {
	group := s.prefix + "g"
	for _, m := range s.members {
		m.conn.close()
	}
	switch kind, _, _ := strings.Cut(s.group, "/"); kind {
	case "classic":
		leave := &kmsg.LeaveGroupRequest{Group: group}
		for _, m := range check[*kmsg.DescribeGroupsResponse](s, &kmsg.DescribeGroupsRequest{Groups: []string{group}}).Groups[0].Members {
			leave.Members = append(leave.Members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID})
		}
		check[kmsg.Response](s, leave)
	case "consumer":
		for _, m := range s.members {
			check[kmsg.Response](s, &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: cmp.Or(m.id, s.prefix+m.name), MemberEpoch: -1, RebalanceTimeoutMillis: -1})
		}
	case "share":
		for _, m := range s.members {
			check[kmsg.Response](s, &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: s.prefix + m.name, MemberEpoch: -1})
		}
	}
	check[kmsg.Response](s, &kmsg.DeleteGroupsRequest{Groups: []string{group, s.prefix + "unknown"}})
	s.configure(kmsg.ConfigResourceTypeGroupConfig, group, "consumer.session.timeout.ms", "share.auto.offset.reset")
}

func (s *side) nextCommit() kmsg.OffsetCommitRequestTopicPartition {
	s.counter++
	metadata := map[string]*string{"empty": new(""), "text": new("note")}[s.arg("metadata")]
	// For such a commit Kafka creates a group that only some requests see.
	if s.errs("long-metadata") && s.group != "" && !strings.HasPrefix(s.group, "missing") {
		metadata = new(strings.Repeat("m", 5000))
	}
	return kmsg.OffsetCommitRequestTopicPartition{
		Partition: s.partition(), Offset: unless(s, s.counter, "negative-offset", -1), LeaderEpoch: s.epochNamed(s.arg("epoch")),
		Metadata: metadata,
	}
}

func offsetCommit(s *side) {
	t, who := s.target(), s.sender()
	if who.id != "" && strings.HasPrefix(s.group, "consumer/") && !s.errs("any-version") && s.step.version != highestVersion {
		s.step.version = max(s.step.version, 9) // the first for the consumer protocol
	}
	s.send(&kmsg.OffsetCommitRequest{
		Group: s.groupName(), Generation: who.epoch, MemberID: who.id, InstanceID: who.instance, RetentionTimeMillis: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: repeated(s, s.nextCommit())}},
	})
	s.observeGroup()
}

func offsetFetch(s *side) {
	t, who := s.target(), s.sender()
	req := &kmsg.OffsetFetchRequest{Group: s.groupName(), RequireStable: s.flag("stable")}
	g := kmsg.OffsetFetchRequestGroup{Group: req.Group, MemberEpoch: who.epoch}
	if who.id != "" {
		g.MemberID = &who.id
	}
	if !s.flag("all") || s.version(kmsg.OffsetFetch) < 2 {
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: t.name, Partitions: []int32{s.partition()}}}
		g.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: t.name, TopicID: t.id, Partitions: []int32{s.partition()}}}
	}
	req.Groups = repeated(s, g)
	s.send(req)
}

func offsetDelete(s *side) {
	partitions := []kmsg.OffsetDeleteRequestTopicPartition{{Partition: s.partition()}}
	s.send(&kmsg.OffsetDeleteRequest{Group: s.groupName(), Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: s.target().name, Partitions: partitions}}})
	s.observeGroup()
}

func findCoordinator(s *side) {
	kind := unless(s, int8(slices.Index([]string{"group", "txn"}, s.arg("type"))), "unknown-type", 9)
	s.send(&kmsg.FindCoordinatorRequest{CoordinatorKey: s.groupName(), CoordinatorType: kind})
}

func describeGroups(s *side) {
	s.send(&kmsg.DescribeGroupsRequest{Groups: repeated(s, s.groupName()), IncludeAuthorizedOperations: s.flag("operations")})
}

func listGroups(s *side) {
	filter := func(name string) []string {
		if value := unless(s, s.arg(name), "unknown-"+name, "other"); value != "any" {
			return []string{value}
		}
		return nil
	}
	resp := ask[*kmsg.ListGroupsResponse](s, &kmsg.ListGroupsRequest{StatesFilter: filter("state"), TypesFilter: filter("type")})
	resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group != s.prefix+"g" })
	s.observeResponse(resp)
}

func deleteGroups(s *side) {
	s.send(&kmsg.DeleteGroupsRequest{Groups: repeated(s, s.groupName())})
	s.observeGroup()
}
