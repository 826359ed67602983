package wire

// An OffsetKind is a question about a partition's offsets.
type OffsetKind uint8

// The questions. The two by time ask for the first offset at or after a time,
// by event time or by append time.
const (
	Earliest     OffsetKind = 0 // first offset retained
	Latest       OffsetKind = 1 // bound of what consumers see
	Greatest     OffsetKind = 2 // first record with the greatest event time
	AtEventTime  OffsetKind = 3
	AtAppendTime OffsetKind = 4
	// IntactEnd asks below which offset the log is still as it was in an earlier
	// leader epoch, which is given as the time.
	IntactEnd OffsetKind = 5
	// PastFork asks for the offset after the last Fork that lies between an offset, which is given
	// as the time, and the next record. The result's time is the leader epoch of that Fork.
	PastFork OffsetKind = 6
)

// ListOffsetsRequest asks for offsets, any number of partitions at once.
type ListOffsetsRequest struct {
	Queries []OffsetQuery

	// ReadCommitted, from version 1, bounds every answer by the last stable offset.
	ReadCommitted bool
}

// An OffsetQuery is one question about one partition.
type OffsetQuery struct {
	Topic     TopicID
	Partition int32
	Epoch     Epoch // current leader epoch as the client knows it; NoEpoch: do not check
	Kind      OffsetKind
	Time      int64 // ms since the epoch; for the two kinds by time
}

// ListOffsetsResponse has one result per query, in the order of the request.
type ListOffsetsResponse struct {
	Results []OffsetResult
}

// An OffsetResult answers one query. With CORRUPT, Offset and Time are the start
// and the exclusive end of the offsets in the way, or -1.
type OffsetResult struct {
	Code   Code
	Offset Offset // -1: none yet
	Time   int64  // of the record found, where one was
	Epoch  Epoch  // the leader's
}

func (*ListOffsetsRequest) API() API { return APIListOffsets }

func (m *ListOffsetsRequest) AppendTo(dst []byte, v Version) []byte {
	if v >= 1 {
		dst = AppendBool(dst, m.ReadCommitted)
	}
	return appendSlice(dst, m.Queries)
}

func (m *ListOffsetsRequest) Decode(r *Reader, v Version) {
	m.ReadCommitted = v >= 1 && r.Bool()
	m.Queries = readSlice(r, m.Queries)
}

func (*OffsetQuery) least() int { return 25 }

func (q *OffsetQuery) append(dst []byte) []byte {
	dst = Append64(dst, q.Topic)
	dst = Append32(dst, q.Partition)
	dst = Append32(dst, q.Epoch)
	dst = Append8(dst, q.Kind)
	return Append64(dst, q.Time)
}

func (q *OffsetQuery) decode(r *Reader) {
	q.Topic = TopicID(r.U64())
	q.Partition = r.I32()
	q.Epoch = Epoch(r.I32())
	q.Kind = OffsetKind(r.U8())
	if q.Kind > PastFork {
		r.Failf("offset kind %d", q.Kind)
	}
	q.Time = r.I64()
}

func (*ListOffsetsResponse) API() API { return APIListOffsets }

func (m *ListOffsetsResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Results)
}

func (m *ListOffsetsResponse) Decode(r *Reader, _ Version) {
	m.Results = readSlice(r, m.Results)
}

func (*OffsetResult) least() int { return 22 }

func (o *OffsetResult) append(dst []byte) []byte {
	dst = Append16(dst, o.Code)
	dst = Append64(dst, o.Offset)
	dst = Append64(dst, o.Time)
	return Append32(dst, o.Epoch)
}

func (o *OffsetResult) decode(r *Reader) {
	o.Code = Code(r.U16())
	o.Offset = Offset(r.I64())
	o.Time = r.I64()
	o.Epoch = Epoch(r.I32())
}
