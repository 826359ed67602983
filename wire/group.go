package wire

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits of consumer groups, inclusive.
const (
	MaxGroupName      = 255     // bytes of a group name, a member id or an instance id
	MaxGroupTopics    = 1000    // topics in one member's subscription
	MaxCommitMetadata = 4 << 10 // bytes stored with one committed offset
)

// CheckGroupName returns INVALID_NAME unless name is 1 to MaxGroupName bytes of
// UTF-8 without control characters.
func CheckGroupName(name string) error {
	if name == "" || len(name) > MaxGroupName || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return Errorf(CodeInvalidName, "%.60q is not a group name: use 1 to %d bytes of UTF-8 without control characters", name, MaxGroupName)
	}
	return nil
}

// A Strategy says how the coordinator divides partitions among members. Every
// strategy is cooperative: only partitions that change owner are revoked.
type Strategy uint8

// The strategies.
const (
	StrategySticky     Strategy = 0 // balanced, moving few partitions
	StrategyRange      Strategy = 1 // a contiguous range of each topic per member
	StrategyRoundRobin Strategy = 2 // all partitions dealt out in turn
)

// String returns "sticky", "range" or "round-robin".
func (s Strategy) String() string {
	if s > StrategyRoundRobin {
		return fmt.Sprintf("strategy %d", uint8(s))
	}
	return [...]string{"sticky", "range", "round-robin"}[s]
}

// A GroupMember identifies the sender of a group request.
type GroupMember struct {
	Group      string
	Member     string // empty: the sender is not a member
	Instance   string // of a static member
	Generation int32
}

// A GroupAssignment is everything that one member may consume.
type GroupAssignment struct {
	Generation int32 // rises whenever the rest changes
	Complete   bool  // no further partitions are on their way to the member
	Partitions []GroupTopic
}

// A GroupTopic lists partitions of one topic in ascending order.
type GroupTopic struct {
	Name       string
	ID         TopicID
	Partitions []int32
}

// JoinGroupRequest adds a member or changes its subscription. The client draws a
// random member id for each membership, so the request is safe to repeat.
// Generation is 0 for a new member.
type JoinGroupRequest struct {
	GroupMember
	Client          string
	Topics          []string
	Strategy        Strategy
	SessionMillis   uint32 // silence after which the member is removed
	RebalanceMillis uint32 // time the member has to release revoked partitions
	Temporary       bool   // delete the group when its last member has left
}

// JoinGroupResponse carries the member's assignment so far.
type JoinGroupResponse struct {
	GroupAssignment
}

// SyncGroupRequest confirms the assignment of Generation and so releases every
// partition that was revoked up to that generation.
type SyncGroupRequest struct {
	GroupMember
}

// SyncGroupResponse is empty.
type SyncGroupResponse struct{}

// GroupHeartbeatRequest renews a session and waits for an assignment newer than
// Generation.
type GroupHeartbeatRequest struct {
	GroupMember
	MaxWaitMillis uint32 // capped at a third of the session timeout
	Retries       uint64 // that the member's handlers have begun so far, for metrics
}

// GroupHeartbeatResponse carries a newer assignment, or generation 0 if there is none.
type GroupHeartbeatResponse struct {
	GroupAssignment
}

// LeaveGroupRequest removes a member. With an empty member id it removes the
// static member that has the instance id.
type LeaveGroupRequest struct {
	GroupMember
	Retries uint64 // as in a heartbeat
}

// LeaveGroupResponse is empty.
type LeaveGroupResponse struct{}

func (m *GroupMember) append(dst []byte) []byte {
	dst = AppendString(dst, m.Group)
	dst = AppendString(dst, m.Member)
	dst = AppendString(dst, m.Instance)
	return Append32(dst, m.Generation)
}

func (m *GroupMember) decode(r *Reader) {
	m.Group = r.String()
	m.Member = r.String()
	m.Instance = r.String()
	m.Generation = r.I32()
}

func (a *GroupAssignment) append(dst []byte) []byte {
	dst = Append32(dst, a.Generation)
	dst = AppendBool(dst, a.Complete)
	return appendSlice(dst, a.Partitions)
}

func (a *GroupAssignment) decode(r *Reader) {
	a.Generation = r.I32()
	a.Complete = r.Bool()
	a.Partitions = readSlice(r, a.Partitions)
}

func (*GroupTopic) least() int { return 10 }

func (t *GroupTopic) append(dst []byte) []byte {
	dst = AppendString(dst, t.Name)
	dst = Append64(dst, t.ID)
	return appendPartitionNumbers(dst, t.Partitions)
}

func (t *GroupTopic) decode(r *Reader) {
	t.Name = r.String()
	t.ID = TopicID(r.U64())
	t.Partitions = readPartitionNumbers(r, t.Partitions)
}

func (*JoinGroupRequest) API() API { return APIJoinGroup }

func (m *JoinGroupRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = m.GroupMember.append(dst)
	dst = AppendString(dst, m.Client)
	dst = appendStrings(dst, m.Topics)
	dst = Append8(dst, m.Strategy)
	dst = Append32(dst, m.SessionMillis)
	dst = Append32(dst, m.RebalanceMillis)
	return AppendBool(dst, m.Temporary)
}

func (m *JoinGroupRequest) Decode(r *Reader, _ Version) {
	m.GroupMember.decode(r)
	m.Client = r.String()
	m.Topics = readStrings(r, m.Topics)
	m.Strategy = Strategy(r.U8())
	m.SessionMillis = r.U32()
	m.RebalanceMillis = r.U32()
	m.Temporary = r.Bool()
}

func (*JoinGroupResponse) API() API { return APIJoinGroup }

func (m *JoinGroupResponse) AppendTo(dst []byte, _ Version) []byte {
	return m.GroupAssignment.append(dst)
}

func (m *JoinGroupResponse) Decode(r *Reader, _ Version) { m.GroupAssignment.decode(r) }

func (*SyncGroupRequest) API() API { return APISyncGroup }

func (m *SyncGroupRequest) AppendTo(dst []byte, _ Version) []byte { return m.GroupMember.append(dst) }

func (m *SyncGroupRequest) Decode(r *Reader, _ Version) { m.GroupMember.decode(r) }

func (*SyncGroupResponse) API() API { return APISyncGroup }

func (*SyncGroupResponse) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*SyncGroupResponse) Decode(*Reader, Version) {}

func (*GroupHeartbeatRequest) API() API { return APIGroupHeartbeat }

func (m *GroupHeartbeatRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = m.GroupMember.append(dst)
	return Append64(Append32(dst, m.MaxWaitMillis), m.Retries)
}

func (m *GroupHeartbeatRequest) Decode(r *Reader, _ Version) {
	m.GroupMember.decode(r)
	m.MaxWaitMillis = r.U32()
	m.Retries = r.U64()
}

func (*GroupHeartbeatResponse) API() API { return APIGroupHeartbeat }

func (m *GroupHeartbeatResponse) AppendTo(dst []byte, _ Version) []byte {
	return m.GroupAssignment.append(dst)
}

func (m *GroupHeartbeatResponse) Decode(r *Reader, _ Version) { m.GroupAssignment.decode(r) }

func (*LeaveGroupRequest) API() API { return APILeaveGroup }

func (m *LeaveGroupRequest) AppendTo(dst []byte, _ Version) []byte {
	return Append64(m.GroupMember.append(dst), m.Retries)
}

func (m *LeaveGroupRequest) Decode(r *Reader, _ Version) {
	m.GroupMember.decode(r)
	m.Retries = r.U64()
}

func (*LeaveGroupResponse) API() API { return APILeaveGroup }

func (*LeaveGroupResponse) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*LeaveGroupResponse) Decode(*Reader, Version) {}

func appendPartitionNumbers(dst []byte, s []int32) []byte {
	dst = AppendCount(dst, len(s))
	for _, p := range s {
		dst = Append32(dst, p)
	}
	return dst
}

func readPartitionNumbers(r *Reader, s []int32) []int32 {
	n := arrayLen(r, 4)
	s = slices.Grow(s[:0], n)
	for range n {
		s = append(s, r.I32())
	}
	return s
}
