package kafka

import (
	"bytes"
	"errors"
	"net"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// A groupHandler serves the requests about groups and their offsets.
type groupHandler struct {
	*request
	connection     uint64 // as in group.Origin
	matcher        topicMatcher
	inspectsGroups bool // the client has listed or described groups, as only tools do
}

func (h *groupHandler) joinGroup(req *protocol.JoinGroupRequest) *protocol.JoinGroupResponse {
	host, _, _ := net.SplitHostPort(h.caller.Addr)
	join := kafkagroup.ClassicJoin{
		Group: req.Group, Member: req.Member, Instance: req.Instance, Client: h.header.ClientID, Host: host, ProtocolType: req.ProtocolType,
		SessionTimeout: millis(req.SessionTimeoutMillis), RebalanceTimeout: millis(req.RebalanceTimeoutMillis),
		RequireMemberID: h.header.Version >= 4, CanSkipAssignment: h.header.Version >= 9,
	}
	if join.RebalanceTimeout < 0 {
		join.RebalanceTimeout = join.SessionTimeout
	}
	for _, p := range req.Protocols {
		join.Protocols = append(join.Protocols, kafkagroup.Protocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	j, err := h.ops.JoinClassic(join)
	if err != nil {
		return &protocol.JoinGroupResponse{Code: groupErrors.code(err), Generation: -1, Member: j.Member}
	}
	resp := &protocol.JoinGroupResponse{Generation: j.Generation, ProtocolType: j.ProtocolType, Protocol: j.Protocol, Leader: j.Leader, Member: j.Member}
	resp.SkipAssignment = j.SkipAssignment
	for _, m := range j.Members {
		resp.Members = append(resp.Members, protocol.JoinedMember{Member: m.ID, Instance: m.Instance, Metadata: m.Metadata})
	}
	return resp
}

func (h *groupHandler) syncGroup(req *protocol.SyncGroupRequest) *protocol.SyncGroupResponse {
	sync := kafkagroup.ClassicSync{
		GroupMember:  wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation},
		ProtocolType: req.ProtocolType, Protocol: req.Protocol, Assignments: map[string][]byte{},
	}
	for _, a := range req.Assignments {
		sync.Assignments[a.Member] = bytes.Clone(a.Assignment)
	}
	s, err := h.ops.SyncClassic(sync)
	if errors.Is(err, wire.CodeCoordinatorLoading) { // clients do not expect this code here
		err = wire.CodeRebalanceInProgress
	}
	return &protocol.SyncGroupResponse{Code: groupErrors.code(err), ProtocolType: s.ProtocolType, Protocol: s.Protocol, Assignment: s.Assignment}
}

func (h *groupHandler) heartbeat(req *protocol.HeartbeatRequest) *protocol.HeartbeatResponse {
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	err := h.ops.HeartbeatClassic(member)
	if errors.Is(err, wire.CodeCoordinatorLoading) { // sessions restart after loading
		err = nil
	}
	return &protocol.HeartbeatResponse{Code: groupErrors.code(err)}
}

func (h *groupHandler) leaveGroup(req *protocol.LeaveGroupRequest) *protocol.LeaveGroupResponse {
	leave := func(member, instance string) error {
		return h.ops.LeaveGroup(wire.GroupMember{Group: req.Group, Member: member, Instance: instance})
	}
	resp := new(protocol.LeaveGroupResponse)
	if h.header.Version < 3 {
		resp.Code = groupErrors.code(leave(req.Member, ""))
	}
	for _, m := range req.Members {
		switch code := groupErrors.code(leave(m.Member, m.Instance)); code {
		case protocol.OK, protocol.UnknownMemberID, protocol.FencedInstanceID:
			resp.Members = append(resp.Members, protocol.LeaveResult{Member: m.Member, Instance: m.Instance, Code: code})
		default:
			return &protocol.LeaveGroupResponse{Code: code}
		}
	}
	return resp
}

// assignedHere reports whether the coordinator computes a group's assignments.
func assignedHere(g *wire.GroupSummary) bool {
	return g.ProtocolType == wire.NativeProtocol || g.ProtocolType == kafkagroup.ConsumerType
}

// protocolType shows native groups as groups of consumers too, so that Kafka's tools
// and lag exporters include them.
func protocolType(g *wire.GroupSummary) string {
	switch {
	case assignedHere(g):
		return "consumer"
	case g.ProtocolType == kafkagroup.ShareType:
		return "share"
	}
	return g.ProtocolType
}

func groupType(g *wire.GroupSummary) string {
	switch g.ProtocolType {
	case kafkagroup.ConsumerType:
		return "consumer"
	case kafkagroup.ShareType:
		return "share"
	}
	return "classic"
}

func groupState(g *wire.GroupSummary) string {
	switch {
	case g.ProtocolType != kafkagroup.ConsumerType:
	case g.State == wire.GroupPreparingRebalance:
		return "Assigning"
	case g.State == wire.GroupCompletingRebalance:
		return "Reconciling"
	}
	return g.State.String()
}

// wordFilter returns a test that ignores case. An empty list lets everything pass.
func wordFilter(words []string) func(string) bool {
	set := map[string]bool{}
	for _, w := range words {
		set[strings.ToLower(strings.TrimSpace(w))] = true
	}
	return func(w string) bool { return len(set) == 0 || set[strings.ToLower(w)] }
}

func (h *groupHandler) listGroups(req *protocol.ListGroupsRequest) *protocol.ListGroupsResponse {
	h.inspectsGroups = true
	groups, err := h.ops.ListGroups()
	resp := &protocol.ListGroupsResponse{Code: findErrors.code(err)}
	wantState, wantType := wordFilter(req.States), wordFilter(req.Types)
	for _, g := range groups {
		listed := protocol.ListedGroup{Group: g.Name, ProtocolType: protocolType(&g), State: groupState(&g), Type: groupType(&g)}
		isRedrive := wire.IsDeadLetterTopic(g.Name) // its offset would look like a consumer's lag
		if !isRedrive && wantState(listed.State) && wantType(listed.Type) {
			resp.Groups = append(resp.Groups, listed)
		}
	}
	return resp
}

func (h *groupHandler) describeGroups(req *protocol.DescribeGroupsRequest) *protocol.DescribeGroupsResponse {
	h.inspectsGroups = true
	resp, seen := new(protocol.DescribeGroupsResponse), map[string]bool{}
	for _, name := range req.Groups {
		if !seen[name] {
			g := h.describeGroup(name)
			g.Operations = h.authorizedOperations(req.Operations && g.Code == protocol.OK, onGroup, name)
			resp.Groups, seen[name] = append(resp.Groups, g), true
		}
	}
	return resp
}

func (h *groupHandler) describeGroup(name string) protocol.GroupDescription {
	out := protocol.GroupDescription{Group: name}
	g, err := h.ops.DescribeGroup(name)
	if err == nil && g.ProtocolType == kafkagroup.ShareType {
		err = wire.Errorf(wire.CodeUnknownGroup, "group %q is a share group", name)
	}
	if errors.Is(err, wire.CodeUnknownGroup) {
		if out.State = "Dead"; h.header.Version < 6 {
			return out
		}
	}
	if out.Code, out.Message = groupErrors.code(err), message(err); err != nil {
		return out
	}
	out.State, out.ProtocolType = g.State.String(), protocolType(&g.GroupSummary)
	settled := g.State == wire.GroupStable || assignedHere(&g.GroupSummary) // otherwise the protocol may be about to change
	if settled {
		out.Protocol = g.Protocol
	}
	for _, m := range g.Members {
		withheld := m.Assignment == nil && len(m.Partitions) > 0
		if withheld || assignedHere(&g.GroupSummary) {
			m.Metadata, m.Assignment = consumerProtocol(&m)
		}
		if !settled {
			m.Metadata = nil
		}
		out.Members = append(out.Members, protocol.MemberDescription{
			Member: m.ID, Instance: m.Instance, ClientID: m.Client, ClientHost: "/" + m.Host, Metadata: m.Metadata, Assignment: m.Assignment,
		})
	}
	return out
}

// consumerProtocol encodes a member as a classic consumer would.
func consumerProtocol(m *wire.MemberDescription) (subscription, assignment []byte) {
	var a protocol.ConsumerAssignment
	for _, t := range m.Partitions {
		a.Topics = append(a.Topics, protocol.Topic[int32]{Name: t.Name, Partitions: t.Partitions})
	}
	return protocol.Marshal(&protocol.ConsumerSubscription{Topics: m.Topics}, protocol.Format{}), protocol.Marshal(&a, protocol.Format{})
}

func (h *groupHandler) deleteGroups(req *protocol.DeleteGroupsRequest) *protocol.DeleteGroupsResponse {
	resp, seen := new(protocol.DeleteGroupsResponse), map[string]bool{}
	for _, name := range req.Groups {
		if seen[name] { // the second result would be an error
			continue
		}
		seen[name] = true
		err := h.authorize(onGroup, name)
		if err == nil {
			err = h.call(&wire.DeleteGroupRequest{Group: name})
		}
		resp.Results = append(resp.Results, protocol.GroupCode{Group: name, Code: groupErrors.code(err)})
	}
	return resp
}
