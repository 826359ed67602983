package wire

// CompactRequest asks a partition's leader to compact it now. The client repeats
// it with the response's Target until the response is Done. On the peer listener
// the leader passes it on to its followers.
type CompactRequest struct {
	ID     PartitionID
	Target Offset // -1 at first: as far as the topic's settings allow
}

// CompactResponse reports the progress of a CompactRequest.
type CompactResponse struct {
	Target Offset // the records below it are being compacted
	End    Offset // the high watermark
	Bytes  int64  // the size of the leader's log now
	Done   bool   // all in-sync replicas have reached Target
}

func (*CompactRequest) API() API { return APICompact }

func (m *CompactRequest) AppendTo(dst []byte, _ Version) []byte {
	return Append64(m.ID.append(dst), m.Target)
}

func (m *CompactRequest) Decode(r *Reader, _ Version) {
	m.ID.decode(r)
	m.Target = Offset(r.I64())
}

func (*CompactResponse) API() API { return APICompact }

func (m *CompactResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendBool(Append64(Append64(Append64(dst, m.Target), m.End), m.Bytes), m.Done)
}

func (m *CompactResponse) Decode(r *Reader, _ Version) {
	*m = CompactResponse{Offset(r.I64()), Offset(r.I64()), r.I64(), r.Bool()}
}
