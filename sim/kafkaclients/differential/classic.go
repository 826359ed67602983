package differential

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var classicActions = []action{
	{"JoinGroup", memberParam + "static=no|no|yes restart=no|no|yes topics=a|a|a|ab protocols=range|range|range|both",
		"empty-group unknown-member short-session long-session no-protocols no-type other-type other-protocol", joinGroup},
	{"SyncGroup", memberParam + "assign=all|all|all|self", senderMistakes + "other-type other-protocol", syncGroup},
	{"Heartbeat", memberParam, senderMistakes, heartbeat},
	{"LeaveGroup", memberParam + "by=id|id|instance", "unknown-group empty-group unknown-member wrong-instance twice", leaveGroup},
}

// A classicMember follows JoinGroup and SyncGroup, whose responses wait for other members.
type classicMember struct {
	waiting  kmsg.Request
	response chan kmsg.Response // to waiting; nil if the connection was closed
	protocol string
	topics   string   // of its last join without a mistake
	peers    []string // of a leader, including itself
}

const sessionMillis = 300_000

// begin sends a request of m without waiting for the response.
func (s *side) begin(m *member, req kmsg.Request) {
	c := &m.classic
	if err := m.conn.write(req); err != nil {
		s.fail("Connection", err)
	}
	socket, response := m.conn.socket, make(chan kmsg.Response, 1)
	c.waiting, c.response = req, response
	socket.SetReadDeadline(time.Time{}) // that of a login would make a long wait look like a closed connection
	go func() {
		resp, _ := readResponse(socket, req)
		response <- resp
	}()
}

// collect observes the responses that have become due, first that of the step's member, and then the group.
func (s *side) collect() {
	for _, name := range []string{s.arg("member"), map[string]string{"m1": "m2", "m2": "m1"}[s.arg("member")]} {
		if m := s.members[name]; m != nil && m.classic.waiting != nil {
			s.collectFrom(m)
		}
	}
	s.observeGroup()
}

func (s *side) collectFrom(m *member) {
	c := &m.classic
	req, resp := c.waiting, s.awaitResponse(m)
	if resp == nil {
		s.observed = append(s.observed, observation{label: responseTo(req, nil).label, value: leaf("waits")})
		return
	}
	c.waiting = nil
	s.observeResponse(resp)
	joined, ok := resp.(*kmsg.JoinGroupResponse)
	switch {
	case !ok:
	case joined.ErrorCode == kerr.MemberIDRequired.Code:
		again := *req.(*kmsg.JoinGroupRequest)
		m.id, again.MemberID = joined.MemberID, joined.MemberID
		s.begin(m, &again)
		s.collectFrom(m)
	case joined.ErrorCode == 0:
		m.id, c.protocol, c.peers = joined.MemberID, *joined.Protocol, nil
		m.setEpoch(joined.Generation)
		for _, peer := range joined.Members {
			c.peers = append(c.peers, peer.MemberID)
		}
	case joined.ErrorCode == kerr.UnknownMemberID.Code && s.errs(""):
		m.id = ""
	}
}

// awaitResponse returns nil if the group's state shows that m waits for the other member.
func (s *side) awaitResponse(m *member) (resp kmsg.Response) {
	c := &m.classic
	waitsIn := map[int16]string{kmsg.JoinGroup.Int16(): "classic/PreparingRebalance", kmsg.SyncGroup.Int16(): "classic/CompletingRebalance"}[c.waiting.Key()]
	blocked := 0
	s.await("Response", func() bool {
		select {
		case resp = <-c.response:
			if resp == nil {
				req := c.waiting
				c.waiting = nil
				m.conn.close()
				panic(stepFailure{responseTo(req, leaf(errClosed))})
			}
			return true
		case <-time.After(s.grace):
		}
		if state, members := s.describeGroup(); state == waitsIn && members > 1 {
			blocked++
		}
		return blocked == 2
	})
	return resp
}

func joinGroup(s *side) {
	m := s.member()
	if m.classic.waiting != nil {
		return
	}
	hasInstances := s.version(kmsg.JoinGroup) >= 5
	switch {
	case m.id == "" && m.instance == nil && s.flag("static") && hasInstances:
		m.instance = new(s.prefix + "i" + m.name[1:])
	case m.instance != nil && !hasInstances:
		s.step.version = 5
	case m.instance != nil && s.flag("restart") && s.errs(""):
		m.id = ""
	}
	if s.errs("") {
		m.classic.topics = s.arg("topics")
	}
	subscription := kmsg.ConsumerMemberMetadata{}
	for _, name := range s.arg("topics") {
		subscription.Topics = append(subscription.Topics, s.prefix+string(name))
	}
	protocols := []kmsg.JoinGroupRequestProtocol{{Name: unless(s, "range", "other-protocol", "other"), Metadata: subscription.AppendTo(nil)}}
	if s.is("protocols", "both") {
		protocols = slices.Insert(protocols, 0, kmsg.JoinGroupRequestProtocol{Name: "roundrobin", Metadata: protocols[0].Metadata})
	}
	s.begin(m, &kmsg.JoinGroupRequest{
		Version: s.version(kmsg.JoinGroup), Group: s.groupName(), MemberID: unless(s, m.id, "unknown-member", "stranger"), InstanceID: m.instance,
		SessionTimeoutMillis:   unless(s, unless[int32](s, sessionMillis, "short-session", 10), "long-session", 1<<30),
		RebalanceTimeoutMillis: sessionMillis,
		ProtocolType:           unless(s, unless(s, "consumer", "other-type", "connect"), "no-type", ""),
		Protocols:              unless(s, protocols, "no-protocols", nil),
	})
	s.collect()
}

func syncGroup(s *side) {
	m, who := s.member(), s.sender()
	if m.classic.waiting != nil || who.id == "" {
		return
	}
	req := &kmsg.SyncGroupRequest{
		Version: s.version(kmsg.SyncGroup), Group: s.groupName(), Generation: who.epoch, MemberID: who.id, InstanceID: who.instance,
		ProtocolType: new(unless(s, "consumer", "other-type", "connect")), Protocol: new(unless(s, m.classic.protocol, "other-protocol", "other")),
	}
	for _, peer := range m.classic.peers {
		if peer == m.id || s.is("assign", "all") {
			name := s.describeText(peer)
			topics := []kmsg.ConsumerMemberAssignmentTopic{{Topic: s.prefix + "a", Partitions: []int32{int32(name[1] - '1')}}}
			assignment := (&kmsg.ConsumerMemberAssignment{Topics: topics}).AppendTo(nil)
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: peer, MemberAssignment: assignment})
		}
	}
	s.begin(m, req)
	s.collect()
}

func heartbeat(s *side) {
	if who := s.sender(); who.id != "" {
		s.send(&kmsg.HeartbeatRequest{Group: s.groupName(), Generation: who.epoch, MemberID: who.id, InstanceID: who.instance})
	}
}

func leaveGroup(s *side) {
	who := s.sender()
	if who.id == "" {
		return
	}
	leaving := kmsg.LeaveGroupRequestMember{MemberID: who.id, InstanceID: who.instance}
	if s.is("by", "instance") && who.instance != nil {
		leaving.MemberID = ""
	}
	s.send(&kmsg.LeaveGroupRequest{Group: s.groupName(), MemberID: who.id, Members: repeated(s, leaving)})
	s.collect()
}
