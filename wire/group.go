package wire

import (
	"fmt"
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
//
//wire:api 19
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
//
//wire:api 20 memory=2
type SyncGroupRequest struct {
	GroupMember
}

// SyncGroupResponse is empty.
type SyncGroupResponse struct{}

// GroupHeartbeatRequest renews a session and waits for an assignment newer than
// Generation.
//
//wire:api 21 memory=2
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
//
//wire:api 22 memory=2
type LeaveGroupRequest struct {
	GroupMember
	Retries uint64 // as in a heartbeat
}

// LeaveGroupResponse is empty.
type LeaveGroupResponse struct{}
