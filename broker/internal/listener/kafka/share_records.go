package kafka

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/share"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/wire"
)

// A shareSet is the records that a member has acquired in one partition, in order of offset.
// The member gets no others: a batch that it shares is cut down, and then goes uncompressed.
type shareSet []queue.Pick

func newShareSet(d share.Delivery) (shareSet, error) {
	if !d.Redriven {
		return d.Picks, nil
	}
	set := make(shareSet, len(d.Picks))
	err := queue.Visit(d.Picks, func(i int, r *wire.Record) error {
		b, err := originalBatch(d.ID, r)
		set[i] = queue.Pick{Batch: b, Deliveries: d.Picks[i].Deliveries}
		return err
	})
	if err == nil {
		slices.SortFunc(set, func(a, b queue.Pick) int { return cmp.Compare(a.Label(), b.Label()) })
	}
	return set, err
}

// originalBatch returns a batch with the original of a redriven record, at its old offset.
func originalBatch(id wire.PartitionID, r *wire.Record) (*queue.Batch, error) {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition, MaxBytes: wire.MaxRecordsBytes})
	e := queue.Open(*r)
	if ok, _ := builder.Add(e.Time, e.Key, e.Value, e.Headers); !ok { // its headers exceed the limits, so it stays packed
		if _, err := builder.Add(r.Time, r.Key, r.Value, r.Headers); err != nil {
			return nil, err
		}
	}
	buf, err := builder.Build()
	if err != nil {
		return nil, err
	}
	defer buf.Release()
	stored := wire.Batch(bytes.Clone(buf.B))
	stored.Stamp(e.Offset, wire.NoEpoch, 0, false)
	return &queue.Batch{Stored: stored, Records: []queue.Ref{{Offset: e.Offset}}}, nil
}

// batches yields the picks of each batch, and whether those are all its records.
func (s shareSet) batches(yield func(picks []queue.Pick, whole bool) bool) {
	for len(s) > 0 {
		n := 1
		for n < len(s) && s[n].Batch == s[0].Batch {
			n++
		}
		if !yield(s[:n], n == len(s[0].Batch.Records)) {
			return
		}
		s = s[n:]
	}
}

func (s shareSet) size() (n int) {
	for picks, whole := range s.batches {
		if n += wire.KafkaHeaderSize; whole {
			n += len(picks[0].Batch.Stored) - wire.HeaderSize
			continue
		}
		for _, p := range picks {
			n += len(p.Bytes())
		}
	}
	return n
}

func (s shareSet) appendTo(dst []byte) []byte {
	for picks, whole := range s.batches {
		stored, at := picks[0].Batch.Stored, len(dst)
		if dst = stored.AppendKafkaHeader(dst); whole {
			dst = append(dst, stored[wire.HeaderSize:]...)
			continue
		}
		for _, p := range picks {
			dst = append(dst, p.Bytes()...)
		}
		resealKafkaBatch(dst[at:], len(picks))
	}
	return dst
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// resealKafkaBatch makes a header describe the uncompressed records that follow it. The batch
// keeps its range of offsets, as after compaction.
func resealKafkaBatch(b []byte, records int) {
	const atLength, afterLength, atCRC, atAttributes, atCount, codecMask = 8, 12, 17, 21, 57, 7
	binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-afterLength))
	b[atAttributes+1] &^= codecMask
	binary.BigEndian.PutUint32(b[atCount:], uint32(records))
	binary.BigEndian.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
}

func (s shareSet) acquired() (ranges []protocol.AcquiredRecords) {
	for _, p := range s {
		offset := int64(p.Label())
		if n := len(ranges); n > 0 && ranges[n-1].Last+1 == offset && ranges[n-1].Deliveries == p.Deliveries {
			ranges[n-1].Last++
		} else {
			ranges = append(ranges, protocol.AcquiredRecords{First: offset, Last: offset, Deliveries: p.Deliveries})
		}
	}
	return ranges
}
