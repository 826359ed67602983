package peer

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// ReplicaFetchRequest is a follower's request for batches, on the peer listener.
//
// Requests belong to a session, in which the leader remembers the follower's
// position in each partition, so a request lists only what changed. A request
// waits up to MaxWaitMillis for news, or until a later one of its session
// displaces it. CONFLICT means that the session is gone: the follower starts a new one.
//
// From version 1, up to Keep earlier requests stay waiting, as credit for one response each.
// After an OK result the leader may answer up to Ahead further tokens unasked; the Offset of
// those results is the log end that they continue. A follower that cannot apply a result skips
// Ahead tokens. With a Keep above 3, the leader spaces small responses by a millisecond.
//
//wire:api 29 versions=0-4 memory=4
//wire:since 1 Keep Ahead
//wire:since 3 Unthrottled
//wire:since 4 Watermarks Fetcher
//wire:since 0 Positions
//wire:since 1 Positions[].Readers
type ReplicaFetchRequest struct {
	Replica       wire.NodeID
	BrokerEpoch   int64
	CatchUp       bool   // the session is for replicas that are not near the ISR
	Session       uint64 // rises within a broker epoch
	Sequence      uint64 // 0 starts the session; then rises by one
	MaxWaitMillis uint32
	MaxBytes      uint32 // 0: report positions only, return no results
	Positions     []ReplicaPosition

	// From version 1.
	Keep  uint8 // how many earlier requests stay waiting, each a credit of its MaxBytes
	Ahead uint8 // how many tokens after a position's the leader may answer too

	Unthrottled bool // from version 3, with CatchUp: a third session, for replicas that have only fallen behind

	// From version 4.
	Watermarks bool // the response may have them
	// Fetcher numbers the follower's sessions on one lane. Each has a connection and partitions of
	// its own.
	Fetcher uint16
}

// A ReplicaPosition is a follower's state in one partition.
type ReplicaPosition struct {
	ID wire.PartitionID
	// Token asks for one result. A position that repeats a token only reports
	// progress. Tokens rise within a broker epoch; 0 removes the partition from
	// the session.
	Token          uint64
	LeaderEpoch    wire.Epoch // as the follower's metadata has them
	PartitionEpoch int32

	LastEpoch wire.Epoch  // of the follower's last batch
	Start     wire.Offset // its durable log start
	End       wire.Offset
	Flushed   wire.Offset
	Cleaned   wire.Offset // durable end of its compacted range

	// The values last received from the leader, which sends only changes.
	HighWatermark, LeaderStart, CleanedByAll wire.Offset

	Sync    bool // only flushed records count as replicated here
	Verify  bool // the batches at End failed their CRC: the leader must check its copy
	Damaged bool // the follower has damage that awaits repair
	Readers bool // from version 1: consumers read from the follower, so it wants each high watermark at once
}

// ReplicaFetchResponse has results for the partitions with news. The batches of
// all results follow the last result.
//
//wire:manual v1+ credits bool, heldMicros u32
//wire:manual v3+ maxKeep u8
//wire:manual v4+ watermarks []ReplicaWatermark
//wire:manual results []ReplicaResult
//wire:manual v2+ defers bool; if set, for each of results: deferFrom i64
//wire:manual for each of results: its batches, as long as its field "bytes" says
type ReplicaFetchResponse struct {
	Results []ReplicaResult

	// From version 1.
	Credits    bool   // the leader honours Keep, and HeldMicros is set
	HeldMicros uint32 // how long the request waited at the leader

	MaxKeep uint8 // from version 3, with Credits: the greatest Keep that the leader honours; 0 means 3

	// From version 4.
	Watermarks []ReplicaWatermark
	Fetchers   bool // set by decoding: the leader keeps a session for each Fetcher
}

// A ReplicaWatermark takes the place of a result that would bring only a high watermark. It
// applies if the follower still awaits the result for Token. It does not answer that token,
// and the follower does not report it back.
type ReplicaWatermark struct {
	ID            wire.PartitionID
	Token         uint64
	HighWatermark wire.Offset
}

// A ReplicaResult answers one token. Code selects what the follower does:
//
//	OK            append Data and adopt the watermarks; unless 0, Offset must be the log end
//	TRUNCATED     truncate: the leader's epoch Epoch ends at Offset
//	OUT_OF_RANGE  restart the log at Offset with the producer snapshot State
//	CORRUPT       skip to Offset, in epoch Epoch: no replica has the records before it
//	other         ask again later
//
//wire:skip Data DeferFrom
type ReplicaResult struct {
	ID    wire.PartitionID
	Token uint64
	Code  wire.Code

	Start, HighWatermark, CleanedByAll wire.Offset

	Epoch  wire.Epoch
	Offset wire.Offset
	State  []byte

	// Bytes is the length of the batches. Decoding sets Data, which aliases the
	// body; a sender passes the batches as file ranges or sets Data in every result.
	Bytes uint32
	Data  []byte

	// From version 2, unless 0: transactional records from this offset on count as replicated
	// before they are flushed. The leader raises it when a commit needs them on disk.
	DeferFrom wire.Offset
}

// ReplicaReadRequest asks any replica of a partition for intact batches, to
// repair damage. The donor must have the batch at From under the same leader
// epoch, which proves that both logs hold the same records there. A donor that has
// a newer epoch at From sends batches of that one.
//
//wire:api 30 versions=0-2 memory=1
//wire:since 1 Salvage
//wire:since 2 RewindEpoch
type ReplicaReadRequest struct {
	ID       wire.PartitionID
	From, To wire.Offset // To is exclusive; the range lies within Epoch
	Epoch    wire.Epoch
	Cleaned  wire.Offset // the donor must have compacted at least so far
	Salvage  bool        // from version 1: also look for intact batches inside a damaged range

	// From version 2: the leader epoch of the last failback, which the donor must have reached.
	// Until then it may lack records that void ones have replaced, and responds with BUSY.
	RewindEpoch wire.Epoch
}

// ReplicaReadResponse holds whole batches, starting with the one that contains
// From. Without batches, the donor has no intact copy of the range up to Next.
type ReplicaReadResponse struct {
	Next wire.Offset
	Data []byte // aliases the body
}

func (m *ReplicaFetchResponse) AppendTo(dst []byte, v wire.Version) []byte {
	if v >= 1 {
		dst = wire.Append32(wire.AppendBool(dst, m.Credits), m.HeldMicros)
	}
	if v >= 3 {
		dst = append(dst, m.MaxKeep)
	}
	if v >= 4 {
		dst = wire.AppendSlice(dst, m.Watermarks, (*ReplicaWatermark).append)
	}
	dst = wire.AppendSlice(dst, m.Results, (*ReplicaResult).append)
	if v >= 2 {
		defers := slices.ContainsFunc(m.Results, func(r ReplicaResult) bool { return r.DeferFrom != 0 })
		dst = wire.AppendBool(dst, defers)
		for i := 0; defers && i < len(m.Results); i++ {
			dst = wire.Append64(dst, m.Results[i].DeferFrom)
		}
	}
	for i := range m.Results {
		dst = append(dst, m.Results[i].Data...)
	}
	return dst
}

func (m *ReplicaFetchResponse) Decode(r *wire.Reader, v wire.Version) {
	if m.Credits, m.HeldMicros = false, 0; v >= 1 {
		m.Credits, m.HeldMicros = r.Bool(), r.U32()
	}
	if m.MaxKeep = 0; v >= 3 {
		m.MaxKeep = r.U8()
	}
	m.Fetchers = v >= 4
	if m.Watermarks = m.Watermarks[:0]; v >= 4 {
		m.Watermarks = wire.ReadSlice(r, m.Watermarks, (*ReplicaWatermark).least, (*ReplicaWatermark).decode)
	}
	m.Results = wire.ReadSlice(r, m.Results, (*ReplicaResult).least, (*ReplicaResult).decode)
	if v >= 2 && r.Bool() {
		for i := range m.Results {
			m.Results[i].DeferFrom = wire.Offset(r.I64())
		}
	}
	for i := range m.Results {
		if p := &m.Results[i]; p.Bytes > 0 {
			p.Data = r.Raw(int(p.Bytes))
		}
	}
}
