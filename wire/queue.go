package wire

// MaxQueueRecords bounds the records of one fetch or acknowledgement, inclusive.
const MaxQueueRecords = 1024

// A DescribeQueueRequest asks a group's coordinator whether the group is a queue.
//
//wire:api 85 memory=2
type DescribeQueueRequest struct {
	Group string
}

// A DescribeQueueResponse has rules only for a queue.
type DescribeQueueResponse struct {
	IsQueue bool
	Rules   QueueRules
}

// QueueRules are the settings of a queue that concern its workers.
type QueueRules struct {
	ByKey, Renew, ReadCommitted bool

	MaxDeliveries int32 // 0: no limit
	BackoffMillis []int32
}

// Member epochs with a special meaning, as in Kafka.
const (
	JoinEpoch  = 0
	LeaveEpoch = -1
)

// A QueueHeartbeatRequest joins a queue with epoch 0, leaves it with -1, and otherwise repeats the last response's epoch.
//
//wire:api 86
type QueueHeartbeatRequest struct {
	Group, Member, Client string
	Epoch                 int32
	Topics                []string // empty: unchanged
}

// A QueueHeartbeatResponse says where to fetch, and when to send the next heartbeat.
//
//wire:long Assignment
type QueueHeartbeatResponse struct {
	Epoch          int32
	IntervalMillis uint32
	Rules          QueueRules
	HasAssignment  bool
	Assignment     []PartitionID
}

// A QueueFetchRequest locks records of a queue at their leader. A connection has one session, which a fetch
// with a higher session number replaces. `UNKNOWN_MEMBER` says that the session has ended.
//
//wire:api 87 memory=4
//wire:long Add Forget
type QueueFetchRequest struct {
	Group, Member string
	Session       uint64        // from 1
	Add, Forget   []PartitionID // changes to the session's partitions
	MaxRecords    uint32
	MaxWaitMillis uint32
	Reclaim       bool // take only what the member has locked in earlier sessions
}

// A QueueFetchResponse lists the partitions that have records or an error.
//
//wire:long Reclaimed
type QueueFetchResponse struct {
	LockMillis uint32
	IdleMillis int64 // after which the broker closes a silent connection
	Partitions []QueuePartition
	Reclaimed  []PartitionID // with Reclaim: where nothing is left to reclaim
}

// A QueuePartition is one partition's part of a fetch.
type QueuePartition struct {
	ID       PartitionID
	Code     Code
	Redriven bool // its records are in the envelopes of the retry topic
	Records  []QueueRecord
}

// A QueueRecord is a locked record.
type QueueRecord struct {
	Offset           Offset // of the original
	Time, AppendTime int64
	LeaderEpoch      Epoch
	Deliveries       int32
	Inherited        bool // the member held it in an earlier session
	Omitted          bool // it is too large for a response, so it has no key, value or headers
	Key, Value       NullableBytes
	Headers          []QueueHeader
}

// A QueueHeader is a Header.
type QueueHeader struct {
	Key, Value NullableBytes
}

// NullableBytes tell null from empty.
//
//wire:clone Bytes
type NullableBytes struct {
	Null  bool
	Bytes []byte
}

// Get returns nil only for null.
func (n NullableBytes) Get() []byte {
	switch {
	case n.Null:
		return nil
	case n.Bytes == nil:
		return []byte{}
	}
	return n.Bytes
}

// The types of a QueueAck.
const (
	AckAccept uint8 = iota + 1
	AckRelease
	AckReject
	AckRenew
	AckGiveBack // the delivery does not count
)

// A QueueAckRequest settles records of the connection's session, also while a fetch waits. The types are
// 1 accept, 2 release, 3 reject, 4 renew and 5 give back, after which the delivery does not count.
//
//wire:api 88
type QueueAckRequest struct {
	Session uint64
	Sets    []QueueAckSet
	Close   bool // then end the session, and release the member's other records
}

// A QueueAckSet is applied as a whole or not at all.
type QueueAckSet struct {
	ID   PartitionID
	Acks []QueueAck // ascending
}

// A QueueAck settles one record.
type QueueAck struct {
	Offset Offset
	Type   uint8
	Reason string // for its dead letter
}

// A QueueAckResponse has a result for each set.
type QueueAckResponse struct {
	LockMillis uint32
	Results    []QueueAckResult
}

// A QueueAckResult is CONFLICT if the session does not hold one of the records, or may not renew it.
type QueueAckResult struct {
	Code Code
}
