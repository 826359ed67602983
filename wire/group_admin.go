package wire

import "fmt"

// NativeProtocol is the protocol type of groups that the coordinator assigns.
const NativeProtocol = "teralog"

// A GroupState is a stage in the life of a group.
type GroupState uint8

// The states of a group.
const (
	GroupEmpty               GroupState = 0 // no members
	GroupPreparingRebalance  GroupState = 1 // collecting joins and leaves
	GroupCompletingRebalance GroupState = 2 // handing partitions over
	GroupStable              GroupState = 3
	GroupDead                GroupState = 4 // deleted
)

// String returns the name that Kafka uses for the state.
func (s GroupState) String() string {
	if s > GroupDead {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead"}[s]
}

// ListGroupsRequest asks a coordinator for the groups of one shard.
//
//wire:api 25 memory=1
type ListGroupsRequest struct {
	Shard int32
}

// ListGroupsResponse lists groups in order of name.
type ListGroupsResponse struct {
	Groups []GroupSummary
}

// A GroupSummary is one row in a list of groups.
type GroupSummary struct {
	Name         string
	State        GroupState
	ProtocolType string // NativeProtocol, or what Kafka members sent; empty if none ever joined
	Protocol     string // the assignment strategy
	Generation   int32
	MemberCount  int32
	Temporary    bool
	Coordinator  NodeID
}

// DescribeGroupRequest asks a group's coordinator for its members, offsets and lag.
//
//wire:api 26 versions=0-1 memory=2
type DescribeGroupRequest struct {
	Group string
}

// DescribeGroupResponse describes the group.
//
//wire:since 1 GroupDescription.Partitions[].CatchUp
type DescribeGroupResponse struct {
	GroupDescription
}

// A GroupDescription is what a coordinator knows about a group. Rebalances and
// History reach back at most to the last change of coordinator.
type GroupDescription struct {
	GroupSummary
	Members    []MemberDescription
	Partitions []GroupPartition // subscribed or committed, by topic name and number
	Rebalances []GroupRebalance // the most recent, oldest first
	History    []LagSample      // oldest first
}

// Lag returns the total over the partitions whose lag is known, and whether
// that is all of them.
func (d *GroupDescription) Lag() (total Lag, complete bool) {
	complete = true
	for _, p := range d.Partitions {
		total = total.Add(p.Lag)
		complete = complete && p.Code == CodeOK
	}
	return total, complete
}

// A MemberDescription describes one member of a group.
//
//wire:clone Metadata Assignment
type MemberDescription struct {
	ID           string
	Instance     string
	Client       string
	Host         string
	Topics       []string
	Partitions   []GroupTopic
	SilentMillis int64  // since its last heartbeat
	Overdue      bool   // it has been silent for over half its session timeout
	Blocking     bool   // the current rebalance waits for it
	Metadata     []byte // of a Kafka member, as sent
	Assignment   []byte // likewise
}

// A GroupPartition is a group's progress in one partition.
type GroupPartition struct {
	Topic      string
	ID         PartitionID
	Member     string     // its owner; empty: none
	Offset     Offset     // committed; -1: none, and lag counts from the log start
	CommitTime int64      // milliseconds since the Unix epoch
	Pending    ProducerID // whose open transaction holds a newer offset, or NoProducer
	PartitionLag
	CatchUp CatchUp // since version 1
}

// A GroupRebalance describes one finished rebalance.
type GroupRebalance struct {
	Time           int64 // of its end, in milliseconds since the Unix epoch
	DurationMillis int64
	Generation     int32
	Cause          string
}

// A LagSample is a group's total lag at one time.
type LagSample struct {
	Time int64 // milliseconds since the Unix epoch
	Lag
}

// DeleteGroupRequest deletes an empty group with its offsets. If it names
// partitions, only their offsets go, and no member may subscribe to their topics.
//
//wire:api 27 memory=4
type DeleteGroupRequest struct {
	Group      string
	Partitions []PartitionID
}

// DeleteGroupResponse is empty.
type DeleteGroupResponse struct{}
