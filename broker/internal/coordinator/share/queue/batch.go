package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// maxDecodedBytes ends the decoding of a read, which compression could make far larger.
const maxDecodedBytes = 2 << 20

// A Batch is a stored batch with an index of its records. It is immutable.
type Batch struct {
	// It has all deliverable records in [First, Next), which may include markers and aborted batches.
	First, Next wire.Offset
	Stored      wire.Batch // nil if there are no Records
	Section     []byte     // its uncompressed records
	Records     []Ref
	Originals   []wire.Offset // in a retry topic: the offset that each record had in its source
	Era         state.Era     // of its records; the reader sets it

	excluded   []bool // parallel to Records, or nil; see Filter
	exclusions int
}

// A Ref locates a record.
type Ref struct {
	Offset     wire.Offset
	Key        uint64 // its hash; 0: null
	Start, End uint32 // in Section
}

func (b *Batch) size() int {
	const overhead, refBytes = 160, 24
	n := overhead + len(b.Stored) + refBytes*len(b.Records) + len(b.excluded)
	if b.Stored != nil && b.Stored.Codec() != wire.None {
		n += len(b.Section)
	}
	return n
}

// search returns the index of the first record at or after an offset, and whether it is at it.
func (b *Batch) search(offset wire.Offset) (int, bool) {
	if n := len(b.Records); n > 0 { // most batches have no holes
		if i := offset - b.Records[0].Offset; 0 <= i && i < wire.Offset(n) && b.Records[i].Offset == offset {
			return int(i), true
		}
	}
	return slices.BinarySearchFunc(b.Records, offset, func(r Ref, o wire.Offset) int { return cmp.Compare(r.Offset, o) })
}

// Hash returns the FNV-1a hash of a key, which is 0 only for a null key. States store it, so it
// must not change. Keys with the same hash are ordered as one.
func Hash(key []byte) uint64 {
	if key == nil {
		return 0
	}
	h := uint64(14695981039346656037)
	for _, c := range key {
		h = (h ^ uint64(c)) * 1099511628211
	}
	return max(h, 1)
}

// Decode copies and indexes the batches of a read from an offset. The result covers consecutive
// offsets, perhaps not all that were read. redriven says that the records are in envelopes.
func Decode(from wire.Offset, data []byte, aborted []wire.AbortedTxn, redriven bool) ([]*Batch, error) {
	decoder := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}
	defer decoder.Release()
	var batches []*Batch
	covered, next, size := from, from, 0
	for stored, err := range wire.Batches(data) {
		if err == nil {
			err = stored.Verify()
		}
		isAborted := func(a wire.AbortedTxn) bool { return a.Covers(stored) }
		if err == nil && (stored.Control() || stored.Count() == 0 || slices.ContainsFunc(aborted, isAborted)) {
			next = stored.NextOffset()
			continue
		}
		var b *Batch
		if err == nil {
			b, err = index(bytes.Clone(stored), &decoder, redriven)
		}
		if err != nil && next == from {
			return nil, fmt.Errorf("offset %d: %w", from, err)
		} else if err != nil {
			break // the next read reports it
		}
		b.First = min(covered, b.First)
		batches, covered, next = append(batches, b), b.Next, b.Next
		if size += b.size(); size > maxDecodedBytes {
			break
		}
	}
	if next > covered {
		batches = append(batches, &Batch{First: covered, Next: next})
	}
	return batches, nil
}

func index(stored wire.Batch, decoder *wire.Decoder, redriven bool) (*Batch, error) {
	section, err := decoder.Section(stored)
	if err != nil {
		return nil, err
	}
	if stored.Codec() != wire.None {
		section = bytes.Clone(section)
	}
	b := &Batch{First: stored.BaseOffset(), Next: stored.NextOffset(), Stored: stored, Section: section}
	b.Records = make([]Ref, stored.Count())
	at, last := 0, b.First-1
	for i := range b.Records {
		delta, key, size := parseRecord(section[at:])
		offset := b.First + wire.Offset(delta)
		if size == 0 || offset <= last || offset >= b.Next {
			return nil, fmt.Errorf("%w record %d of its batch", wire.ErrCorrupt, i)
		}
		b.Records[i] = Ref{offset, Hash(key), uint32(at), uint32(at + size)}
		at, last = at+size, offset
	}
	if redriven {
		err = stored.Records(decoder, b.addOriginal)
	}
	return b, err
}

// parseRecord reads the start of a record. The size is 0 if that is malformed.
func parseRecord(p []byte) (offsetDelta int64, key []byte, size int) {
	length, n := binary.Varint(p)
	if n <= 0 || length < 1 || length > int64(len(p)-n) {
		return 0, nil, 0
	}
	size = n + int(length)
	p = p[n+1 : size]   // after the attributes
	var fields [3]int64 // the deltas of time and offset, and the key's length
	for i := range fields {
		if fields[i], n = binary.Varint(p); n <= 0 {
			return 0, nil, 0
		}
		p = p[n:]
	}
	switch keyLength := fields[2]; {
	case keyLength > int64(len(p)):
		return 0, nil, 0
	case keyLength >= 0:
		key = p[:keyLength]
	}
	return fields[1], key, size
}

// addOriginal takes the next record of a retry topic.
func (b *Batch) addOriginal(r *wire.Record) error {
	e := Open(*r)
	b.Records[len(b.Originals)].Key = Hash(e.Key)
	b.Originals = append(b.Originals, e.Offset)
	return nil
}

// Open returns the original of a record in a retry topic. One without an envelope stands for itself.
func Open(r wire.Record) handlertopic.Envelope {
	const maxOffset = 1 << 62
	if e, ok := handlertopic.Open(r); ok && 0 <= e.Offset && e.Offset < maxOffset {
		return e
	}
	return handlertopic.Envelope{Record: r}
}

// A Pick is one record of a Batch.
type Pick struct {
	Batch      *Batch
	Index      int32
	Deliveries int16
	before     int16 // deliveries
	Inherited  bool  // from an earlier session of the same member
}

// Ref returns the record's place.
func (p Pick) Ref() *Ref { return &p.Batch.Records[p.Index] }

// Label returns the offset under which members know the record.
func (p Pick) Label() wire.Offset {
	if p.Batch.Originals != nil {
		return p.Batch.Originals[p.Index]
	}
	return p.Ref().Offset
}

// Bytes returns the record's encoding.
func (p Pick) Bytes() []byte { return p.Batch.Section[p.Ref().Start:p.Ref().End] }

// Visit decodes picks, which are in order of offset. The record is valid during the call of f.
func Visit(picks []Pick, f func(i int, r *wire.Record) error) error {
	decoder := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}
	defer decoder.Release()
	for i := 0; i < len(picks); {
		b := picks[i].Batch
		err := b.Stored.Records(&decoder, func(r *wire.Record) error {
			if i == len(picks) || picks[i].Batch != b || picks[i].Ref().Offset != r.Offset {
				return nil
			}
			i++
			return f(i-1, r)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
