package kafkagroup

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// ConsumerType is the protocol type, in a wire.GroupSummary, of a group that uses
// the consumer protocol of KIP-848. Classic consumers have the type "consumer".
const ConsumerType = "consumer-kip848"

// Member epochs with a special meaning in a Heartbeat.
const (
	JoinEpoch  = 0
	LeaveEpoch = -1
	AwayEpoch  = -2 // a static member stops, and its successor will take over
)

// A Heartbeat is Kafka's ConsumerGroupHeartbeat request.
type Heartbeat struct {
	wire.GroupMember // Generation is the member epoch
	Client, Host     string
	SessionTimeout   time.Duration

	// The zero value of each of these means unchanged.
	Rack, Assignor   string
	RebalanceTimeout time.Duration
	Topics           []string
	Pattern          *string
	Owned            map[wire.PartitionID]bool
}

// A HeartbeatResult is the response to a Heartbeat or a ShareHeartbeat.
type HeartbeatResult struct {
	Epoch         int32
	HasAssignment bool
	Assignment    []wire.GroupTopic
	Waiting       bool   // more is about to be assigned, so the next heartbeat should come soon
	Pattern       string // the member's, for SetMatches
}

// A Description shows a group of ConsumerType or ShareType.
type Description struct {
	wire.GroupSummary // Generation is the epoch of the target assignment
	Members           []MemberDescription
}

// A MemberDescription shows one of its members.
type MemberDescription struct {
	ID, Instance, Rack string
	Client, Host       string
	Epoch              int32
	Classic            bool
	Topics             []string // subscribed by name
	Pattern            string
	Assignment, Target []wire.GroupTopic
}
