package wire

// A Setting is one setting of a topic as it was given.
type Setting struct {
	Key, Value string
}

// CreateTopicRequest makes a topic. Asked again under the same Request it is
// answered as the first time.
//
//wire:api 7 versions=0-1
//wire:since 1 Placement
//wire:custom Placement [][]i32
type CreateTopicRequest struct {
	Request      UUID
	Name         string
	Partitions   int32
	Replication  int16
	Settings     []Setting
	ValidateOnly bool       // check everything and make nothing
	Placement    [][]NodeID // since version 1: the replicas of each new partition; empty: automatic
}

// CreateTopicResponse names the new topic; 0 when only validated.
type CreateTopicResponse struct {
	ID TopicID
}

// DeleteTopicRequest deletes a topic by id, so that a late one cannot hit a
// new topic of the same name.
//
//wire:api 8 memory=1
type DeleteTopicRequest struct {
	Request UUID
	ID      TopicID
}

// DeleteTopicResponse says that the delete is durable.
type DeleteTopicResponse struct{}

// DescribeTopicsRequest asks for everything known about topics.
//
//wire:api 9 versions=0-4
type DescribeTopicsRequest struct {
	Topics []string // empty: all
}

// DescribeTopicsResponse has one description per topic, in the order asked, or
// all by name.
//
//wire:since 1 Topics[].Replicas
//wire:since 2 Stale
//wire:since 3 Topics[].Origins
//wire:since 4 Topics[].Unset
type DescribeTopicsResponse struct {
	Topics []TopicDescription
	Stale  bool // no controller confirmed that the broker's metadata is current; since version 2
}

func (m *DescribeTopicsResponse) check(r *Reader) {
	for i := range m.Topics {
		checkReplicaSets(r, m.Topics[i].Replicas, len(m.Topics[i].Partitions))
	}
}

// A TopicDescription is one topic. Unless Code is CodeOK only Name is set.
type TopicDescription struct {
	Code       Code
	Name       string
	ID         TopicID
	Created    int64 // ms since the epoch
	Settings   []Setting
	Partitions []PartitionDescription // ascending by number
	Replicas   []ReplicaSet           // parallel to Partitions; empty in version 0

	// Origins are the other topics whose records it may hold. Wildcard stands for those that are
	// unknown or that the caller may not describe. Since version 3, if the request names one topic.
	// A reader of dead letters gets all their sources, and the retry topics that it cannot list.
	Origins []string

	// Unset lists those of flush, retention.age, segment.age, time.max.ahead and tombstone.retention
	// that no user has set, on the topic or in the cluster's defaults. Setting one of these to its
	// default makes a difference, so a copy of the topic should leave them out. Since version 4.
	Unset []string
}

// A PartitionDescription is the state of one partition at its leader.
type PartitionDescription struct {
	Partition      int32
	Leader         NodeID
	Epoch          Epoch
	Code           Code // CodeOK, or why it cannot be served now
	Start          Offset
	Committed      Offset
	End            Offset
	Bytes          int64 // of all segments
	GreatestTime   int64 // greatest event time, ms
	LastAppendTime int64 // ms
	Directory      UUID  // the data directory that holds it
}

// FutureTime reports whether an event time lies more than an hour ahead of an
// append time, both in ms: a clock or a unit is wrong then, such as microseconds
// sent as milliseconds.
func FutureTime(event, appended int64) bool {
	const hour = 60 * 60 * 1000
	return event > 0 && event-hour > appended
}

// TrimRequest gives up the records of one partition before an offset.
//
//wire:api 10 memory=1
type TrimRequest struct {
	Topic     TopicID
	Partition int32
	Before    Offset
}

// TrimResponse says where the partition starts now.
type TrimResponse struct {
	Start Offset
}
