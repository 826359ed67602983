package wire

import (
	"encoding/binary"
	"slices"

	"github.com/teralog/teralog/mem"
)

// The acknowledgements a producer may ask for.
const (
	AcksNone   int8 = 0  // none: there is no response either
	AcksLeader int8 = 1  // the leader has appended
	AcksAll    int8 = -1 // every in-sync replica has
)

// ProduceRequest carries batches, each of which names its own topic and
// partition. On the wire all lengths come first, then the batches back to
// back.
//
//wire:api 3 versions=0-2 memory=1
//wire:manual acks i8, timeoutMillis u32
//wire:manual v1+ txnID string, conditional bool, expectedEnd i64 (only if conditional), routing []i32
//wire:manual lengths []uvarint, the batches back to back
type ProduceRequest struct {
	Acks          int8
	TimeoutMillis uint32
	Batches       []Batch // each at least HeaderSize long; decoded ones alias the body

	// Held is empty or holds, for each batch, the buffer that it is all of. A
	// Conn then sends the batches where they lie, without copying them, and
	// keeps references until it has. Not on the wire, nor decoded.
	Held []*mem.Buf

	// TxnID, from version 1, is the transactional id of the producer whose
	// batches these are; empty outside a transaction.
	TxnID string
	// Conditional, from version 1, appends the request's only batch if its
	// partition ends at ExpectedEnd. Otherwise the result is CONFLICT, with the
	// real end as its Base.
	Conditional bool
	ExpectedEnd Offset
	// Routing, from version 1, is empty or has, for each batch, the number of
	// partitions over which its keys were hashed; 0 if none were.
	Routing []int32
}

// ProduceResponse has one result per batch, in the order of the request.
//
//wire:since 2 Results[].Repeats
type ProduceResponse struct {
	Results []ProduceResult
}

// A ProduceResult is what became of one batch.
//
//wire:text Message
type ProduceResult struct {
	Code             Code
	Base             Offset // of the first record; -1 for a duplicate too old to know
	AppendTime       int64  // ms since the epoch
	LogStart         Offset
	Epoch            Epoch  // the leader's
	RetryAfterMillis uint32 // with BUSY and QUOTA; 0: none given
	Message          string // for people; empty with CodeOK
	// Repeats, from version 2, lists the records that dedup.header has left out, by their index in the batch.
	Repeats []int32
}

func (m *ProduceRequest) AppendTo(dst []byte, v Version) []byte {
	dst = m.AppendHead(dst, v)
	for _, b := range m.Batches {
		dst = append(dst, b...)
	}
	return dst
}

// AppendHead appends what comes before the batches.
func (m *ProduceRequest) AppendHead(dst []byte, v Version) []byte {
	dst = Append8(dst, m.Acks)
	dst = Append32(dst, m.TimeoutMillis)
	if v >= 1 {
		dst = AppendBool(AppendString(dst, m.TxnID), m.Conditional)
		if m.Conditional {
			dst = Append64(dst, m.ExpectedEnd)
		}
		dst = append32s(dst, m.Routing)
	}
	dst = AppendCount(dst, len(m.Batches))
	for _, b := range m.Batches {
		dst = AppendUvarint(dst, uint64(len(b)))
	}
	return dst
}

// MaxHeadLen bounds the length of what AppendHead appends.
func (m *ProduceRequest) MaxHeadLen() int {
	return 1 + 4 + len(m.TxnID) + 1 + 8 + 4*len(m.Routing) + binary.MaxVarintLen32*(3+len(m.Batches))
}

func (m *ProduceRequest) Decode(r *Reader, v Version) {
	m.Acks = r.I8()
	if m.Acks < AcksAll || m.Acks > AcksLeader {
		r.Failf("acks %d", m.Acks)
	}
	m.TimeoutMillis = r.U32()
	m.TxnID, m.Conditional, m.ExpectedEnd, m.Routing = "", false, 0, m.Routing[:0]
	if v >= 1 {
		if m.TxnID, m.Conditional = r.String(), r.Bool(); m.Conditional {
			m.ExpectedEnd = Offset(r.I64())
		}
		m.Routing = read32s(r, m.Routing)
	}
	m.Batches = m.Batches[:0]
	n := r.ArrayLen(1 + HeaderSize)
	if m.Conditional && n != 1 {
		r.Failf("a conditional append of %d batches", n)
	}
	if len(m.Routing) != 0 && len(m.Routing) != n {
		r.Failf("routing for %d of %d batches", len(m.Routing), n)
	}
	lengths := *r // stays at the lengths while r goes on to the batches
	for range n {
		r.Uvarint()
	}
	m.Batches = slices.Grow(m.Batches, n)
	for range n {
		size := lengths.Uvarint()
		if size < HeaderSize || size > uint64(r.Left()) {
			r.Failf("batch of %d bytes, %d bytes left", size, r.Left())
			m.Batches = m.Batches[:0]
			return
		}
		m.Batches = append(m.Batches, r.Raw(int(size)))
	}
}
