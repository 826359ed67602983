package kafkagroup

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// A Protocol is an assignment strategy that a classic member supports.
type Protocol struct {
	Name     string
	Metadata []byte
}

// A ClassicJoin is Kafka's JoinGroup request.
type ClassicJoin struct {
	Group, Member, Instance          string
	Client, Host                     string
	ProtocolType                     string
	Protocols                        []Protocol // in order of preference
	SessionTimeout, RebalanceTimeout time.Duration
	RequireMemberID                  bool // the client understands MEMBER_ID_REQUIRED
	CanSkipAssignment                bool // the client understands SkipAssignment
}

// A ClassicJoined is the response to a ClassicJoin.
type ClassicJoined struct {
	Generation             int32
	ProtocolType, Protocol string
	Leader                 string
	Member                 string          // also set with MEMBER_ID_REQUIRED
	Members                []ClassicMember // for the leader only
	SkipAssignment         bool            // the leader keeps the assignments of its predecessor
}

// A ClassicMember is a member with its metadata for the chosen protocol.
type ClassicMember struct {
	ID, Instance string
	Metadata     []byte
}

// A ClassicSync is Kafka's SyncGroup request.
type ClassicSync struct {
	wire.GroupMember
	ProtocolType, Protocol string            // empty: unchecked
	Assignments            map[string][]byte // from the leader, by member id
}

// A ClassicSynced is the response to a ClassicSync.
type ClassicSynced struct {
	ProtocolType, Protocol string
	Assignment             []byte
}
