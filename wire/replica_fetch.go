package wire

// ReplicaFetchRequest is a follower's request for batches, on the peer listener.
//
// Requests belong to a session, in which the leader remembers the follower's
// position in each partition, so a request lists only what changed. A request
// waits up to MaxWaitMillis for news, or until a later one of its session
// displaces it. CONFLICT means that the session is gone: the follower starts a new one.
type ReplicaFetchRequest struct {
	Replica       NodeID
	BrokerEpoch   int64
	CatchUp       bool   // which of the follower's two sessions: true for the throttled one
	Session       uint64 // rises within a broker epoch
	Sequence      uint64 // 0 starts the session; then rises by one
	MaxWaitMillis uint32
	MaxBytes      uint32 // 0: report positions only, return no results
	Positions     []ReplicaPosition

	// From version 1.
	Keep  uint8 // how many earlier requests stay waiting, each a credit of its MaxBytes
	Ahead uint8 // how many tokens after a position's the leader may answer too
}

// A ReplicaPosition is a follower's state in one partition.
type ReplicaPosition struct {
	ID PartitionID
	// Token asks for one result. A position that repeats a token only reports
	// progress. Tokens rise within a broker epoch; 0 removes the partition from
	// the session.
	Token          uint64
	LeaderEpoch    Epoch // as the follower's metadata has them
	PartitionEpoch int32

	LastEpoch Epoch  // of the follower's last batch
	Start     Offset // its durable log start
	End       Offset
	Flushed   Offset
	Cleaned   Offset // durable end of its compacted range

	// The values last received from the leader, which sends only changes.
	HighWatermark, LeaderStart, CleanedByAll Offset

	Sync    bool // only flushed records count as replicated here
	Verify  bool // the batches at End failed their CRC: the leader must check its copy
	Damaged bool // the follower has damage that awaits repair
	Readers bool // from version 1: consumers read from the follower, so it wants each high watermark at once
}

// ReplicaFetchResponse has results for the partitions with news. The batches of
// all results follow the last result.
type ReplicaFetchResponse struct {
	Results []ReplicaResult

	// From version 1.
	Credits    bool   // the leader honours Keep, and HeldMicros is set
	HeldMicros uint32 // how long the request waited at the leader
}

// A ReplicaResult answers one token. Code selects what the follower does:
//
//	OK            append Data and adopt the watermarks; unless 0, Offset must be the log end
//	TRUNCATED     truncate: the leader's epoch Epoch ends at Offset
//	OUT_OF_RANGE  restart the log at Offset with the producer snapshot State
//	CORRUPT       skip to Offset, in epoch Epoch: no replica has the records before it
//	other         ask again later
type ReplicaResult struct {
	ID    PartitionID
	Token uint64
	Code  Code

	Start, HighWatermark, CleanedByAll Offset

	Epoch  Epoch
	Offset Offset
	State  []byte

	// Bytes is the length of the batches. Decoding sets Data, which aliases the
	// body; a sender passes the batches as file ranges or sets Data in every result.
	Bytes uint32
	Data  []byte
}

// ReplicaReadRequest asks any replica of a partition for intact batches, to
// repair damage. The donor must have the batch at From under the same leader
// epoch, which proves that both logs hold the same records there.
type ReplicaReadRequest struct {
	ID       PartitionID
	From, To Offset // To is exclusive; the range lies within Epoch
	Epoch    Epoch
	Cleaned  Offset // the donor must have compacted at least so far
	Salvage  bool   // from version 1: also look for intact batches inside a damaged range
}

// ReplicaReadResponse holds whole batches, starting with the one that contains
// From. Without batches, the donor has no intact copy of the range up to Next.
type ReplicaReadResponse struct {
	Next Offset
	Data []byte // aliases the body
}

func (*ReplicaFetchRequest) API() API { return APIReplicaFetch }

func (m *ReplicaFetchRequest) AppendTo(dst []byte, v Version) []byte {
	dst = AppendBool(Append64(Append32(dst, m.Replica), m.BrokerEpoch), m.CatchUp)
	dst = Append64(Append64(dst, m.Session), m.Sequence)
	dst = Append32(Append32(dst, m.MaxWaitMillis), m.MaxBytes)
	if v >= 1 {
		dst = append(dst, m.Keep, m.Ahead)
	}
	dst = appendSlice(dst, m.Positions)
	for i := 0; v >= 1 && i < len(m.Positions); i++ {
		dst = AppendBool(dst, m.Positions[i].Readers)
	}
	return dst
}

func (m *ReplicaFetchRequest) Decode(r *Reader, v Version) {
	m.Replica, m.BrokerEpoch, m.CatchUp = NodeID(r.I32()), r.I64(), r.Bool()
	m.Session, m.Sequence = r.U64(), r.U64()
	m.MaxWaitMillis, m.MaxBytes = r.U32(), r.U32()
	if m.Keep, m.Ahead = 0, 0; v >= 1 {
		m.Keep, m.Ahead = r.U8(), r.U8()
	}
	m.Positions = readSlice(r, m.Positions)
	for i := range m.Positions {
		m.Positions[i].Readers = v >= 1 && r.Bool()
	}
}

func (*ReplicaPosition) least() int { return 91 }

func (p *ReplicaPosition) append(dst []byte) []byte {
	dst = Append64(Append32(Append64(dst, p.ID.Topic), p.ID.Partition), p.Token)
	dst = Append32(Append32(Append32(dst, p.LeaderEpoch), p.PartitionEpoch), p.LastEpoch)
	for _, o := range [...]Offset{p.Start, p.End, p.Flushed, p.Cleaned, p.HighWatermark, p.LeaderStart, p.CleanedByAll} {
		dst = Append64(dst, o)
	}
	return AppendBool(AppendBool(AppendBool(dst, p.Sync), p.Verify), p.Damaged)
}

func (p *ReplicaPosition) decode(r *Reader) {
	p.ID, p.Token = PartitionID{TopicID(r.U64()), r.I32()}, r.U64()
	p.LeaderEpoch, p.PartitionEpoch, p.LastEpoch = Epoch(r.I32()), r.I32(), Epoch(r.I32())
	p.Start, p.End, p.Flushed, p.Cleaned = Offset(r.I64()), Offset(r.I64()), Offset(r.I64()), Offset(r.I64())
	p.HighWatermark, p.LeaderStart, p.CleanedByAll = Offset(r.I64()), Offset(r.I64()), Offset(r.I64())
	p.Sync, p.Verify, p.Damaged = r.Bool(), r.Bool(), r.Bool()
}

func (*ReplicaFetchResponse) API() API { return APIReplicaFetch }

func (m *ReplicaFetchResponse) AppendTo(dst []byte, v Version) []byte {
	if v >= 1 {
		dst = Append32(AppendBool(dst, m.Credits), m.HeldMicros)
	}
	dst = appendSlice(dst, m.Results)
	for i := range m.Results {
		dst = append(dst, m.Results[i].Data...)
	}
	return dst
}

func (m *ReplicaFetchResponse) Decode(r *Reader, v Version) {
	if m.Credits, m.HeldMicros = false, 0; v >= 1 {
		m.Credits, m.HeldMicros = r.Bool(), r.U32()
	}
	m.Results = readSlice(r, m.Results)
	for i := range m.Results {
		if p := &m.Results[i]; p.Bytes > 0 {
			p.Data = r.Raw(int(p.Bytes))
		}
	}
}

func (*ReplicaResult) least() int { return 63 }

func (p *ReplicaResult) append(dst []byte) []byte {
	dst = Append16(Append64(Append32(Append64(dst, p.ID.Topic), p.ID.Partition), p.Token), p.Code)
	dst = Append64(Append64(Append64(dst, p.Start), p.HighWatermark), p.CleanedByAll)
	dst = AppendBytes(Append64(Append32(dst, p.Epoch), p.Offset), p.State)
	return Append32(dst, p.Bytes)
}

func (p *ReplicaResult) decode(r *Reader) {
	p.ID, p.Token, p.Code = PartitionID{TopicID(r.U64()), r.I32()}, r.U64(), Code(r.U16())
	p.Start, p.HighWatermark, p.CleanedByAll = Offset(r.I64()), Offset(r.I64()), Offset(r.I64())
	p.Epoch, p.Offset, p.State = Epoch(r.I32()), Offset(r.I64()), r.Bytes()
	p.Bytes, p.Data = r.U32(), nil
}

func (*ReplicaReadRequest) API() API { return APIReplicaRead }

func (m *ReplicaReadRequest) AppendTo(dst []byte, v Version) []byte {
	dst = Append32(Append64(dst, m.ID.Topic), m.ID.Partition)
	dst = Append64(Append32(Append64(Append64(dst, m.From), m.To), m.Epoch), m.Cleaned)
	if v >= 1 {
		dst = AppendBool(dst, m.Salvage)
	}
	return dst
}

func (m *ReplicaReadRequest) Decode(r *Reader, v Version) {
	m.ID = PartitionID{TopicID(r.U64()), r.I32()}
	m.From, m.To, m.Epoch, m.Cleaned = Offset(r.I64()), Offset(r.I64()), Epoch(r.I32()), Offset(r.I64())
	m.Salvage = v >= 1 && r.Bool()
}

func (*ReplicaReadResponse) API() API { return APIReplicaRead }

func (m *ReplicaReadResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(Append64(dst, m.Next), m.Data)
}

func (m *ReplicaReadResponse) Decode(r *Reader, _ Version) {
	m.Next, m.Data = Offset(r.I64()), r.Bytes()
}
