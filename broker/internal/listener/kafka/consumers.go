package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// waitingInterval is the heartbeat interval of a member that has yet to reach its target.
const waitingInterval = 250 * time.Millisecond

func (h *groupHandler) consumerGroupHeartbeat(req *protocol.ConsumerGroupHeartbeatRequest) *protocol.ConsumerGroupHeartbeatResponse {
	if req.Member == "" && req.Epoch == kafkagroup.JoinEpoch && h.header.Version == 0 { // later clients choose their ids
		req.Member = h.newID().String()
	}
	settings := group.SettingsOf(h.image(), req.Group).Effective()
	r, err := h.sendHeartbeat(req, settings.Session)
	return heartbeatResponse(req.Member, settings.Interval, r, err)
}

func heartbeatResponse(member string, interval time.Duration, r kafkagroup.HeartbeatResult, err error) *protocol.ConsumerGroupHeartbeatResponse {
	if err != nil {
		return &protocol.ConsumerGroupHeartbeatResponse{Code: heartbeatCode(err), Message: message(err)}
	}
	if r.Epoch < 0 { // the member has left
		interval = 0
	} else if r.Waiting {
		interval = min(interval, waitingInterval)
	}
	resp := &protocol.ConsumerGroupHeartbeatResponse{Member: member, Epoch: r.Epoch, IntervalMillis: int32(interval.Milliseconds())}
	if r.HasAssignment {
		resp.Assignment.Topics = make([]protocol.PartitionsByID, len(r.Assignment))
		for i, t := range r.Assignment {
			resp.Assignment.Topics[i] = protocol.PartitionsByID{ID: topicUUID(t.ID), Partitions: t.Partitions}
		}
	}
	return resp
}

func (h *groupHandler) sendHeartbeat(req *protocol.ConsumerGroupHeartbeatRequest, session time.Duration) (r kafkagroup.HeartbeatResult, err error) {
	var null string
	beat := kafkagroup.Heartbeat{
		GroupMember: wire.GroupMember{Group: req.Group, Member: req.Member, Instance: *cmp.Or(req.Instance, &null), Generation: req.Epoch},
		Client:      h.header.ClientID, SessionTimeout: session, RebalanceTimeout: millis(max(req.RebalanceTimeoutMillis, 0)),
		Rack: *cmp.Or(req.Rack, &null), Assignor: *cmp.Or(req.Assignor, &null), Topics: req.Topics, Pattern: req.Pattern, Owned: ownedSet(req.Owned),
	}
	beat.Host, _, _ = net.SplitHostPort(h.caller.Addr)
	r, err = h.ops.HeartbeatConsumer(beat, func() error { return h.checkHeartbeat(req) })
	if err != nil || r.Pattern == "" {
		return r, err
	}
	if err := h.matcher.use(r.Pattern); err != nil {
		return r, err
	}
	changed, err := h.ops.SetMatches(beat.GroupMember, r.Pattern, h.matcher.topics(h.image()))
	r.Waiting = r.Waiting || changed
	return r, err
}

// checkHeartbeat applies the rules that the coordinator cannot.
func (h *groupHandler) checkHeartbeat(req *protocol.ConsumerGroupHeartbeatRequest) error {
	if req.Instance != nil && strings.TrimSpace(*req.Instance) == "" {
		return errorf(protocol.InvalidRequest, "the instance id is empty")
	}
	if req.Pattern != nil && req.Epoch >= kafkagroup.JoinEpoch { // a member can always leave
		return h.matcher.use(*req.Pattern)
	}
	return nil
}

func ownedSet(topics []protocol.PartitionsByID) map[wire.PartitionID]bool {
	if topics == nil {
		return nil
	}
	owned := map[wire.PartitionID]bool{}
	for _, t := range topics {
		id := wire.TopicID(binary.BigEndian.Uint64(t.ID[len(uuidPrefix):])) // the topic may be deleted
		for _, p := range t.Partitions {
			owned[wire.PartitionID{Topic: id, Partition: p}] = true
		}
	}
	return owned
}

func heartbeatCode(err error) protocol.Code {
	switch code := wire.CodeOf(err); {
	case errors.Is(err, group.ErrStaleEpoch):
		return protocol.FencedMemberEpoch
	case errors.Is(err, group.ErrUnreleasedInstance):
		return protocol.UnreleasedInstanceID
	case errors.Is(err, group.ErrUnknownAssignor):
		return protocol.UnsupportedAssignor
	case code == wire.CodeInconsistentProtocol:
		return protocol.GroupIDNotFound
	case code == wire.CodeInvalidName, code == wire.CodeTooLarge:
		return protocol.InvalidRequest
	}
	return groupErrors.code(err)
}

// A topicMatcher remembers a connection's last regular expression and what it matched.
type topicMatcher struct {
	pattern  string
	compiled *regexp.Regexp
	version  wire.Offset // of the metadata that matched comes from
	matched  []string
}

func (m *topicMatcher) use(pattern string) error {
	if pattern == m.pattern {
		return nil
	}
	compiled, err := group.CompilePattern(pattern)
	if err != nil {
		return errorf(protocol.InvalidRegularExpression, "%v", err)
	}
	*m = topicMatcher{pattern: pattern, compiled: compiled, version: -1}
	return nil
}

// topics returns the matching names in order. The caller must not change the slice.
func (m *topicMatcher) topics(image *coord.Image) []string {
	if m.version != image.DefinitionsVersion() {
		m.version, m.matched = image.DefinitionsVersion(), nil
		for _, t := range image.Topics() {
			if m.compiled.MatchString(t.Name) {
				m.matched = append(m.matched, t.Name)
			}
		}
	}
	return m.matched
}

func (h *groupHandler) consumerGroupDescribe(req *protocol.ConsumerGroupDescribeRequest) *protocol.ConsumerGroupDescribeResponse {
	h.inspectsGroups = true
	resp, seen := new(protocol.ConsumerGroupDescribeResponse), map[string]bool{}
	for _, name := range req.Groups {
		if seen[name] {
			continue
		}
		seen[name] = true
		g, err := h.describeConsumerGroup(name)
		g.Group, g.Code, g.Message = name, groupErrors.code(err), message(err)
		g.Operations = h.authorizedOperations(req.Operations && err == nil, onGroup, name)
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

func (h *groupHandler) describeConsumerGroup(name string) (protocol.ConsumerGroup, error) {
	d, err := h.ops.DescribeConsumers(name)
	if err != nil {
		return protocol.ConsumerGroup{}, err
	}
	g := protocol.ConsumerGroup{State: groupState(&d.GroupSummary), Epoch: d.Generation, AssignmentEpoch: d.Generation, Assignor: d.Protocol}
	if d.State == wire.GroupPreparingRebalance {
		g.Epoch++
	}
	for _, m := range d.Members {
		g.Members = append(g.Members, protocol.ConsumerGroupMember{
			Member: m.ID, Instance: m.Instance, Rack: m.Rack, Epoch: m.Epoch, ClientID: m.Client, ClientHost: "/" + m.Host, Topics: m.Topics, Pattern: m.Pattern,
			Assignment: describeAssignment(m.Assignment), Target: describeAssignment(m.Target), Upgraded: !m.Classic,
		})
	}
	return g, nil
}

func describeAssignment(topics []wire.GroupTopic) (a protocol.DescribedAssignment) {
	for _, t := range topics {
		a.Topics = append(a.Topics, protocol.DescribedPartitions{ID: topicUUID(t.ID), Name: t.Name, Partitions: t.Partitions})
	}
	return a
}
