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
type DescribeGroupRequest struct {
	Group string
}

// DescribeGroupResponse describes the group.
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
type DeleteGroupRequest struct {
	Group      string
	Partitions []PartitionID
}

// DeleteGroupResponse is empty.
type DeleteGroupResponse struct{}

func (*ListGroupsRequest) API() API { return APIListGroups }

func (m *ListGroupsRequest) AppendTo(dst []byte, _ Version) []byte { return Append32(dst, m.Shard) }

func (m *ListGroupsRequest) Decode(r *Reader, _ Version) { m.Shard = r.I32() }

func (*ListGroupsResponse) API() API { return APIListGroups }

func (m *ListGroupsResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Groups)
}

func (m *ListGroupsResponse) Decode(r *Reader, _ Version) { m.Groups = readSlice(r, m.Groups) }

func (*GroupSummary) least() int { return 17 }

func (s *GroupSummary) append(dst []byte) []byte {
	dst = AppendString(dst, s.Name)
	dst = Append8(dst, s.State)
	dst = AppendString(dst, s.ProtocolType)
	dst = AppendString(dst, s.Protocol)
	dst = Append32(dst, s.Generation)
	dst = Append32(dst, s.MemberCount)
	dst = AppendBool(dst, s.Temporary)
	return Append32(dst, s.Coordinator)
}

func (s *GroupSummary) decode(r *Reader) {
	s.Name = r.String()
	s.State = GroupState(r.U8())
	s.ProtocolType = r.String()
	s.Protocol = r.String()
	s.Generation = r.I32()
	s.MemberCount = r.I32()
	s.Temporary = r.Bool()
	s.Coordinator = NodeID(r.I32())
}

func (*DescribeGroupRequest) API() API { return APIDescribeGroup }

func (m *DescribeGroupRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendString(dst, m.Group)
}

func (m *DescribeGroupRequest) Decode(r *Reader, _ Version) { m.Group = r.String() }

func (*DescribeGroupResponse) API() API { return APIDescribeGroup }

func (m *DescribeGroupResponse) AppendTo(dst []byte, _ Version) []byte {
	return m.GroupDescription.append(dst)
}

func (m *DescribeGroupResponse) Decode(r *Reader, _ Version) { m.GroupDescription.decode(r) }

func (d *GroupDescription) append(dst []byte) []byte {
	dst = d.GroupSummary.append(dst)
	dst = appendSlice(dst, d.Members)
	dst = appendSlice(dst, d.Partitions)
	dst = appendSlice(dst, d.Rebalances)
	return appendSlice(dst, d.History)
}

func (d *GroupDescription) decode(r *Reader) {
	d.GroupSummary.decode(r)
	d.Members = readSlice(r, d.Members)
	d.Partitions = readSlice(r, d.Partitions)
	d.Rebalances = readSlice(r, d.Rebalances)
	d.History = readSlice(r, d.History)
}

func (*MemberDescription) least() int { return 18 }

func (d *MemberDescription) append(dst []byte) []byte {
	dst = AppendString(dst, d.ID)
	dst = AppendString(dst, d.Instance)
	dst = AppendString(dst, d.Client)
	dst = AppendString(dst, d.Host)
	dst = appendStrings(dst, d.Topics)
	dst = appendSlice(dst, d.Partitions)
	dst = Append64(dst, d.SilentMillis)
	dst = AppendBool(dst, d.Overdue)
	dst = AppendBool(dst, d.Blocking)
	dst = AppendBytes(dst, d.Metadata)
	return AppendBytes(dst, d.Assignment)
}

func (d *MemberDescription) decode(r *Reader) {
	d.ID = r.String()
	d.Instance = r.String()
	d.Client = r.String()
	d.Host = r.String()
	d.Topics = readStrings(r, d.Topics)
	d.Partitions = readSlice(r, d.Partitions)
	d.SilentMillis = r.I64()
	d.Overdue = r.Bool()
	d.Blocking = r.Bool()
	d.Metadata = r.Bytes()
	d.Assignment = r.Bytes()
}

func (*GroupPartition) least() int { return 88 }

func (p *GroupPartition) append(dst []byte) []byte {
	dst = AppendString(dst, p.Topic)
	dst = p.ID.append(dst)
	dst = AppendString(dst, p.Member)
	dst = Append64(dst, p.Offset)
	dst = Append64(dst, p.CommitTime)
	dst = Append64(dst, p.Pending)
	return p.PartitionLag.append(dst)
}

func (p *GroupPartition) decode(r *Reader) {
	p.Topic = r.String()
	p.ID.decode(r)
	p.Member = r.String()
	p.Offset = Offset(r.I64())
	p.CommitTime = r.I64()
	p.Pending = ProducerID(r.I64())
	p.PartitionLag.decode(r)
}

func (*GroupRebalance) least() int { return 21 }

func (b *GroupRebalance) append(dst []byte) []byte {
	dst = Append64(dst, b.Time)
	dst = Append64(dst, b.DurationMillis)
	dst = Append32(dst, b.Generation)
	return AppendString(dst, b.Cause)
}

func (b *GroupRebalance) decode(r *Reader) {
	b.Time = r.I64()
	b.DurationMillis = r.I64()
	b.Generation = r.I32()
	b.Cause = r.String()
}

func (*LagSample) least() int { return 32 }

func (s *LagSample) append(dst []byte) []byte {
	dst = Append64(dst, s.Time)
	return s.Lag.append(dst)
}

func (s *LagSample) decode(r *Reader) {
	s.Time = r.I64()
	s.Lag.decode(r)
}

func (*DeleteGroupRequest) API() API { return APIDeleteGroup }

func (m *DeleteGroupRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendString(dst, m.Group)
	return appendSlice(dst, m.Partitions)
}

func (m *DeleteGroupRequest) Decode(r *Reader, _ Version) {
	m.Group = r.String()
	m.Partitions = readSlice(r, m.Partitions)
}

func (*DeleteGroupResponse) API() API { return APIDeleteGroup }

func (*DeleteGroupResponse) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*DeleteGroupResponse) Decode(*Reader, Version) {}
