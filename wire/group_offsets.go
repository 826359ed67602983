package wire

// A GroupOffset is a group's position in one partition.
type GroupOffset struct {
	ID       PartitionID
	Offset   Offset // the next one to consume
	Epoch    Epoch  // leader epoch of the record before Offset, or NoEpoch
	Metadata string
}

// A CommitOrder places a commit among the others of its sender, so that a delayed
// one cannot overwrite a later one. The zero value is in no order.
type CommitOrder struct {
	Sender   uint64 // random
	Sequence uint64 // rises with each commit, and stays in a retry
}

// Before reports whether the same sender made o earlier than other.
func (o CommitOrder) Before(other CommitOrder) bool {
	return o.Sender == other.Sender && o.Sequence < other.Sequence
}

func (o CommitOrder) append(dst []byte) []byte { return Append64(Append64(dst, o.Sender), o.Sequence) }

// OffsetCommitRequest stores all of its offsets or none. Without a member id the
// group must be empty.
type OffsetCommitRequest struct {
	GroupMember
	Offsets []GroupOffset
	Order   CommitOrder
}

// OffsetCommitResponse is empty. It is sent once the offsets are replicated.
type OffsetCommitResponse struct{}

// OffsetFetchRequest asks for committed offsets.
type OffsetFetchRequest struct {
	Group      string
	Partitions []PartitionID // empty: all that have an offset
	Stable     bool          // report UNSTABLE_OFFSET where a transaction has one pending
}

// OffsetFetchResponse has one result per partition, in the order of the request.
type OffsetFetchResponse struct {
	Offsets []FetchedOffset
}

// A FetchedOffset is a committed offset, which is -1 if there is none.
type FetchedOffset struct {
	GroupOffset
	Code Code
}

// PartitionLagRequest asks a leader how much lies at and after each offset; -1
// stands for the log start. Only brokers send it.
type PartitionLagRequest struct {
	Offsets []GroupOffset
}

// PartitionLagResponse has one result per offset, in the order of the request.
type PartitionLagResponse struct {
	Partitions []PartitionLag
}

// A PartitionLag is a group's backlog in one partition.
type PartitionLag struct {
	Code   Code   // not OK: the other fields are unknown
	Start  Offset // log start
	Stable Offset // last stable offset
	End    Offset // high watermark
	Lag
}

// Lag measures a backlog. It is zero when no readable record is left.
type Lag struct {
	Records int64
	Bytes   int64 // as stored, in whole batches
	Millis  int64 // since the oldest unconsumed record was appended
}

// Add returns the lag of two backlogs together.
func (l Lag) Add(other Lag) Lag {
	return Lag{l.Records + other.Records, l.Bytes + other.Bytes, max(l.Millis, other.Millis)}
}

func (*GroupOffset) least() int { return 25 }

func (o *GroupOffset) append(dst []byte) []byte {
	dst = o.ID.append(dst)
	dst = Append64(dst, o.Offset)
	dst = Append32(dst, o.Epoch)
	return AppendString(dst, o.Metadata)
}

func (o *GroupOffset) decode(r *Reader) {
	o.ID.decode(r)
	o.Offset = Offset(r.I64())
	o.Epoch = Epoch(r.I32())
	o.Metadata = r.String()
}

func (*OffsetCommitRequest) API() API { return APIOffsetCommit }

func (m *OffsetCommitRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = m.GroupMember.append(dst)
	return m.Order.append(appendSlice(dst, m.Offsets))
}

func (m *OffsetCommitRequest) Decode(r *Reader, _ Version) {
	m.GroupMember.decode(r)
	m.Offsets = readSlice(r, m.Offsets)
	m.Order = CommitOrder{r.U64(), r.U64()}
}

func (*OffsetCommitResponse) API() API { return APIOffsetCommit }

func (*OffsetCommitResponse) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*OffsetCommitResponse) Decode(*Reader, Version) {}

func (*OffsetFetchRequest) API() API { return APIOffsetFetch }

func (m *OffsetFetchRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendString(dst, m.Group)
	dst = appendSlice(dst, m.Partitions)
	return AppendBool(dst, m.Stable)
}

func (m *OffsetFetchRequest) Decode(r *Reader, _ Version) {
	m.Group = r.String()
	m.Partitions = readSlice(r, m.Partitions)
	m.Stable = r.Bool()
}

func (*OffsetFetchResponse) API() API { return APIOffsetFetch }

func (m *OffsetFetchResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Offsets)
}

func (m *OffsetFetchResponse) Decode(r *Reader, _ Version) { m.Offsets = readSlice(r, m.Offsets) }

func (*FetchedOffset) least() int { return 27 }

func (o *FetchedOffset) append(dst []byte) []byte {
	dst = o.GroupOffset.append(dst)
	return Append16(dst, o.Code)
}

func (o *FetchedOffset) decode(r *Reader) {
	o.GroupOffset.decode(r)
	o.Code = Code(r.U16())
}

func (*PartitionLagRequest) API() API { return APIPartitionLag }

func (m *PartitionLagRequest) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Offsets)
}

func (m *PartitionLagRequest) Decode(r *Reader, _ Version) { m.Offsets = readSlice(r, m.Offsets) }

func (*PartitionLagResponse) API() API { return APIPartitionLag }

func (m *PartitionLagResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Partitions)
}

func (m *PartitionLagResponse) Decode(r *Reader, _ Version) {
	m.Partitions = readSlice(r, m.Partitions)
}

func (*PartitionLag) least() int { return 50 }

func (l *PartitionLag) append(dst []byte) []byte {
	dst = Append16(dst, l.Code)
	dst = Append64(dst, l.Start)
	dst = Append64(dst, l.Stable)
	dst = Append64(dst, l.End)
	return l.Lag.append(dst)
}

func (l *PartitionLag) decode(r *Reader) {
	l.Code = Code(r.U16())
	l.Start = Offset(r.I64())
	l.Stable = Offset(r.I64())
	l.End = Offset(r.I64())
	l.Lag.decode(r)
}

func (l *Lag) append(dst []byte) []byte {
	dst = Append64(dst, l.Records)
	dst = Append64(dst, l.Bytes)
	return Append64(dst, l.Millis)
}

func (l *Lag) decode(r *Reader) {
	l.Records = r.I64()
	l.Bytes = r.I64()
	l.Millis = r.I64()
}
