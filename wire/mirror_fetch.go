package wire

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/teralog/teralog/mem"
)

// MirrorFetchRequest is a consumer's fetch with a compressed response.
//
//wire:api 53 versions=0-3 memory=4
//wire:since 1 Session Sequence
//wire:since 3 Registers
type MirrorFetchRequest struct {
	Codec         Codec
	MaxWaitMillis uint32
	MaxBytes      uint32 // before compression
	Partitions    []FetchPartition

	// Sequence counts the requests of a session, in which the broker goes on watching the partitions
	// that have caught up. 0 asks for none, and 1 for a new one in place of Session.
	Session  uint64
	Sequence uint32

	Registers bool // the mirror makes itself known with a MirrorErasuresRequest
}

func (m *MirrorFetchRequest) check(r *Reader) {
	if !m.Codec.Known() {
		r.Failf("codec %v", m.Codec)
	}
}

// MirrorFetchResponse carries a FetchResponse of version 0.
//
//wire:since 1 Session Index Woken
//wire:since 2 Quota
type MirrorFetchResponse struct {
	// Final has, for each result, the end of a log that is sealed,
	// committed and without open transactions; else -1.
	Final []Offset

	Codec  Codec
	Length uint32 // of Body before compression
	Body   []byte // aliases the frame

	Session uint64           // 0: there is none, or it has ended
	Index   Offset           // of the broker's metadata
	Woken   []FetchPartition // watched positions, whose results follow those of the request
	Quota   string           // describes a quota that has refused one of the results
}

const maxMirrorBody = 32 << 20

// Pack sets the body to results, compressed if c shortens them. The caller
// releases the buffer after encoding m.
func (m *MirrorFetchResponse) Pack(results []FetchResult, c Codec) *mem.Buf {
	size := binary.MaxVarintLen32
	for i := range results {
		size += results[i].least() + len(results[i].Data)
	}
	plain := sections.Get(size)
	m.Body = (&FetchResponse{Partitions: results}).AppendTo(plain.B[:0], 0)
	if m.Codec, m.Length = None, uint32(len(m.Body)); c == None {
		return plain
	}
	packed := sections.Get(compressBound(len(m.Body)))
	if n := c.compress(packed.B, m.Body); n > 0 {
		m.Codec, m.Body = c, packed.B[:n]
		plain, packed = packed, plain
	}
	packed.Release()
	return plain
}

// Unpack returns the results, whose Data lies in a buffer that the caller releases.
func (m *MirrorFetchResponse) Unpack() (_ []FetchResult, _ *mem.Buf, err error) {
	if m.Length > maxMirrorBody || !m.Codec.Known() || m.Codec == None && int(m.Length) != len(m.Body) {
		return nil, nil, fmt.Errorf("%w mirror response: %d bytes in codec %v", ErrCorrupt, m.Length, m.Codec)
	}
	buf := sections.Get(m.Codec.decompressRoom(int(m.Length)))
	body := buf.B[:m.Length]
	if m.Codec == None {
		copy(body, m.Body)
	} else {
		err = m.Codec.decompress(body, m.Body)
	}
	var resp FetchResponse
	if err == nil {
		err = DecodeBody(new(Reader), &resp, 0, body)
	}
	if err != nil {
		buf.Release()
		return nil, nil, fmt.Errorf("%w mirror response: %v", ErrCorrupt, err)
	}
	return resp.Partitions, buf, nil
}

// A Fork ends the mirrored part of a log. It is stored as a control batch outside
// any transaction, at which replicas forget all producers: their ids came from
// another cluster.
//
//	key    | version i16 = 0 | type i16 = 0x7f00 |
//	value  | mirror 16 | offset i64 |
type Fork struct {
	Mirror UUID   // identifies the mirror that was promoted
	Offset Offset // where the source's records end
}

const forkKey = "\x00\x00\x7f\x00"

// Batch encodes f for one partition. time is in ms since the epoch.
func (f Fork) Batch(id PartitionID, time int64) Batch {
	builder := NewBuilder(BuilderOptions{Topic: id.Topic, Partition: id.Partition, MaxBytes: 256})
	builder.Add(time, []byte(forkKey), Append64(f.Mirror[:], f.Offset), nil) // Build fails if it did not fit
	buf, err := builder.Build()
	if err != nil {
		panic(fmt.Sprintf("BUG: encode fork %+v: %v", f, err))
	}
	defer buf.Release()
	b := Batch(slices.Clone(buf.B))
	binary.LittleEndian.PutUint16(b[atAttributes:], attrControl)
	b.sealHeader()
	return b
}

// Fork decodes the whole batch b. ok is false if it is no fork.
func (b Batch) Fork() (f Fork, ok bool) {
	if !b.Control() || b.Transactional() || b.Count() != 1 || len(b) != b.Len() {
		return f, false
	}
	var d Decoder
	defer d.Release()
	err := b.Records(&d, func(record *Record) error {
		r := NewReader(record.Value)
		f, ok = Fork{r.UUID(), Offset(r.I64())}, string(record.Key) == forkKey
		return r.Finish()
	})
	return f, ok && err == nil
}
