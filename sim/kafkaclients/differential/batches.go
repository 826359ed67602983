package differential

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The bits of a batch's attributes.
const (
	codecBits        = 7
	appendTimeBit    = 1 << 3
	transactionalBit = 1 << 4
	controlBit       = 1 << 5
)

// Positions in a batch.
const (
	lengthEnd = 12
	crcAt     = 17
	crcEnd    = 21
)

var (
	codecNames   = []string{"none", "gzip", "snappy", "lz4", "zstd"}
	compressors  = newCompressors()
	decompressor = kgo.DefaultDecompressor()
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
)

func newCompressors() map[string]kgo.Compressor {
	all := map[string]kgo.Compressor{}
	for i, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		all[codecNames[i+1]], _ = kgo.DefaultCompressor(codec)
	}
	return all
}

// setRecords fills in a batch's records, their count and their codec.
func setRecords(b *kmsg.RecordBatch, records []kmsg.Record, codec string) {
	for _, r := range records {
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records = r.AppendTo(b.Records)
		b.MaxTimestamp = max(b.MaxTimestamp, b.FirstTimestamp+r.TimestampDelta64)
	}
	b.NumRecords, b.LastOffsetDelta = int32(len(records)), int32(len(records)-1)
	if c := compressors[codec]; c != nil {
		b.Records, _ = c.Compress(new(bytes.Buffer), b.Records)
		b.Attributes |= int16(slices.Index(codecNames, codec))
	}
}

// encodeBatch adds the length and the checksum.
func encodeBatch(b *kmsg.RecordBatch) []byte {
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[lengthEnd-4:], uint32(len(raw)-lengthEnd))
	binary.BigEndian.PutUint32(raw[crcAt:], crc32.Checksum(raw[crcEnd:], castagnoli))
	return raw
}

// A record is what a consumer gets, together with what its batch says about it.
type record struct {
	Offset, Timestamp, ProducerID int64
	Sequence, LeaderEpoch         int32
	RecordKey, Value, Headers     string
	Codec                         string
	AppendTime, Transactional     bool
}

// consume returns the records that Java's consumer delivers from a response, without
// skipping those below the offset that it asked for.
func consume(raw []byte, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction) (records []record, _ error) {
	aborting := map[int64]bool{}
	for len(raw) >= lengthEnd {
		size := lengthEnd + int(binary.BigEndian.Uint32(raw[lengthEnd-4:]))
		if size > len(raw) {
			break // Kafka cuts the last batch at the size limit
		}
		var b kmsg.RecordBatch
		if err := b.ReadFrom(raw[:size]); err != nil || uint32(b.CRC) != crc32.Checksum(raw[crcEnd:size], castagnoli) {
			return nil, fmt.Errorf("the batch at offset %d is damaged", b.FirstOffset)
		}
		raw = raw[size:]
		aborted = slices.DeleteFunc(slices.Clone(aborted), func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			begun := a.FirstOffset <= b.FirstOffset+int64(b.LastOffsetDelta)
			aborting[a.ProducerID] = aborting[a.ProducerID] || begun
			return begun
		})
		inBatch, err := decodeRecords(&b)
		switch {
		case err != nil:
			return nil, err
		case b.Attributes&controlBit != 0:
			if len(inBatch) > 0 && inBatch[0].RecordKey == abortKey {
				delete(aborting, b.ProducerID)
			}
		case b.Attributes&transactionalBit == 0 || !aborting[b.ProducerID]:
			records = append(records, inBatch...)
		}
	}
	return records, nil
}

// abortKey is the key of an abort marker: version 0, type 0.
const abortKey = "\x00\x00\x00\x00"

func decodeRecords(b *kmsg.RecordBatch) (records []record, _ error) {
	if b.NumRecords == 0 {
		return nil, nil
	}
	codec := b.Attributes & codecBits
	raw, err := decompressor.Decompress(b.Records, kgo.CompressionCodecType(codec))
	if err != nil {
		return nil, err
	}
	for range b.NumRecords {
		var r kmsg.Record
		length, n := binary.Varint(raw)
		if n <= 0 || length < 0 || n+int(length) > len(raw) || r.ReadFrom(raw[:n+int(length)]) != nil {
			return nil, fmt.Errorf("a record of the batch at offset %d is damaged", b.FirstOffset)
		}
		raw = raw[n+int(length):]
		out := record{
			Offset: b.FirstOffset + int64(r.OffsetDelta), Timestamp: b.FirstTimestamp + r.TimestampDelta64,
			ProducerID: b.ProducerID, Sequence: -1, LeaderEpoch: b.PartitionLeaderEpoch,
			RecordKey: nullable(r.Key), Value: nullable(r.Value), Codec: codecNames[codec],
			AppendTime: b.Attributes&appendTimeBit != 0, Transactional: b.Attributes&transactionalBit != 0,
		}
		if out.AppendTime {
			out.Timestamp = b.MaxTimestamp
		}
		if b.FirstSequence >= 0 {
			out.Sequence = b.FirstSequence + r.OffsetDelta
		}
		for _, h := range r.Headers {
			out.Headers += h.Key + "=" + nullable(h.Value) + ","
		}
		records = append(records, out)
	}
	return records, nil
}

func nullable(b []byte) string {
	if b == nil {
		return "null"
	}
	return string(b)
}
