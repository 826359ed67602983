package wire

import (
	"fmt"
	"time"
)

// FetchRequest asks for batches. It is answered once MinBytes are there over
// all its partitions, MaxWaitMillis have passed, or a partition has news other
// than records.
//
//wire:api 4 versions=0-3 memory=4
//wire:since 1 ReadCommitted Session
//wire:since 2 Rack
//wire:since 3 Filter Stops
//wire:since 0 Partitions
//wire:default Filter Filter{}
//wire:custom Filter (has key bool, if so key bytes, [](name bytes, has value bool, if so value bytes))
type FetchRequest struct {
	Replica       NodeID // the follower that asks; NoNode: a consumer
	MaxWaitMillis uint32
	MinBytes      uint32
	MaxBytes      uint32 // over all partitions; the first batch comes whole whatever it says
	Plain         bool   // send uncompressed batches instead of the stored form
	Partitions    []FetchPartition

	// ReadCommitted, from version 1, stops at the last stable offset and asks for
	// the aborted transactions in what is returned.
	ReadCommitted bool

	// Session, from version 1, numbers the requests of the connection's fetch
	// session: 1 starts a new one, and 0 is a fetch outside it. The broker keeps
	// the position of each result that is CaughtUp, so later requests need not
	// name it. When such a partition changes, its result follows those for the
	// request's own partitions. After any error, start a new session.
	Session uint32

	// Rack, from version 2, is where the consumer runs. If it is set, a leader may
	// refer the consumer to a follower in that rack, and such a follower serves it.
	Rack string

	// Filter, from version 3, has the broker send only the records that match. It responds after
	// a bounded amount of work, whatever MinBytes says. A result that advances ends with a batch,
	// possibly empty, that ends at Next and has the epoch to send as LastEpoch. Markers are left
	// out, and with ReadCommitted aborted records too. The reader must filter again: a batch that
	// the broker cannot decode comes whole.
	Filter Filter
	// Stops, with a Filter, holds for the first of Partitions an offset at which the search
	// may end, or -1.
	Stops []Offset
}

// MaxSessionResults bounds the results that a session adds to one response.
const MaxSessionResults = 256

// A FetchPartition is the position of the reader in one partition.
type FetchPartition struct {
	Topic     TopicID
	Partition int32
	Offset    Offset // the first one wanted
	Epoch     Epoch  // current leader epoch as the reader knows it; NoEpoch: do not check
	LastEpoch Epoch  // epoch of the last batch read; NoEpoch: do not check
	MaxBytes  uint32
}

// FetchResponse has one result per partition, in the order of the request. On
// the wire the small fields of all of them come first, then the ranges.
//
//wire:manual partitions []FetchResult
//wire:manual v1+ for each of partitions: stable i64, aborted []AbortedTxn, and in v2+ referred bool, replica i32
//wire:manual v1+ session bool
//wire:manual for each of partitions: its batches, as long as its field "bytes" says
type FetchResponse struct {
	Partitions []FetchResult
	Session    bool // from version 1: the request was served in a session

	RetryAfter time.Duration // of results that are refusals; from the frame's header
}

// A FetchResult is what one partition answers.
//
//wire:skip Data Stable Aborted Referred Replica
type FetchResult struct {
	Topic       TopicID
	Partition   int32
	Code        Code
	Epoch       Epoch  // the leader's
	LogStart    Offset // the first offset retained
	Committed   Offset // bound of what consumers see
	End         Offset // of the leader's log
	Next        Offset // the offset to ask for next
	Diverge     Epoch  // with TRUNCATED: the last epoch both logs share
	DivergeEnd  Offset // with TRUNCATED: where it ends
	CorruptFrom Offset // with CORRUPT: the damaged range, CorruptTo exclusive
	CorruptTo   Offset
	Bytes       uint32 // length of the range: whole batches back to back

	// Data is the range. A decoded one aliases the body. For encoding, either
	// every result carries its range here, or none does and the ranges follow
	// the message as files.
	Data []byte

	// From version 1.
	Stable  Offset       // last stable offset
	Aborted []AbortedTxn // with ReadCommitted: those that overlap the range, ascending by Last

	// From version 2. Referred comes with NOT_LEADER, and names the Replica to fetch
	// from instead. After any failure at a follower, ask the leader again.
	Referred bool
	Replica  NodeID
}

// CaughtUp reports whether r has no records because none is left to read.
func (r *FetchResult) CaughtUp(readCommitted bool) bool {
	return r.Code == CodeOK && r.Bytes == 0 && (r.Next >= r.Committed || readCommitted && r.Next >= r.Stable)
}

func (m *FetchResponse) AppendTo(dst []byte, v Version) []byte {
	dst = AppendSlice(dst, m.Partitions, (*FetchResult).append)
	for i := 0; v >= 1 && i < len(m.Partitions); i++ {
		p := &m.Partitions[i]
		dst = AppendSlice(Append64(dst, p.Stable), p.Aborted, (*AbortedTxn).append)
		if v >= 2 {
			dst = Append32(AppendBool(dst, p.Referred), p.Replica)
		}
	}
	if v >= 1 {
		dst = AppendBool(dst, m.Session)
	}
	announced, carried := 0, 0
	for i := range m.Partitions {
		p := &m.Partitions[i]
		dst = append(dst, p.Data...)
		announced, carried = announced+int(p.Bytes), carried+len(p.Data)
		if carried > 0 && carried != announced {
			panic(fmt.Sprintf("BUG: fetch results up to %d announce %d bytes and carry %d", i, announced, carried))
		}
	}
	return dst
}

func (m *FetchResponse) Decode(r *Reader, v Version) {
	m.Partitions = ReadSlice(r, m.Partitions, (*FetchResult).least, (*FetchResult).decode)
	for i := 0; v >= 1 && i < len(m.Partitions); i++ {
		p := &m.Partitions[i]
		p.Stable, p.Aborted = Offset(r.I64()), ReadSlice(r, p.Aborted, (*AbortedTxn).least, (*AbortedTxn).decode)
		if v >= 2 {
			p.Referred, p.Replica = r.Bool(), NodeID(r.I32())
		}
	}
	m.Session = v >= 1 && r.Bool()
	for i := range m.Partitions {
		if p := &m.Partitions[i]; p.Bytes > 0 {
			p.Data = r.Raw(int(p.Bytes))
		}
	}
}
