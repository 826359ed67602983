package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
)

// KafkaHeaderSize is the length in bytes of the header of a Kafka record batch.
// The records that follow have the same encoding as those of a Batch.
const KafkaHeaderSize = 61

// Byte offsets of the big-endian fields of Kafka's header.
const (
	kafkaLength          = 8 // counts from kafkaLeaderEpoch
	kafkaLeaderEpoch     = 12
	kafkaMagic           = 16
	kafkaCRC             = 17 // covers everything from kafkaAttributes
	kafkaAttributes      = 21
	kafkaLastOffsetDelta = 23
	kafkaBaseTime        = 27
	kafkaProducerID      = 43
	kafkaProducerEpoch   = 51
	kafkaBaseSequence    = 53
	kafkaRecordCount     = 57
)

const kafkaFormat = 2

// FromKafka converts the record batch of a Kafka producer into a Batch for the
// partition id, in place. buf holds HeaderSize-KafkaHeaderSize spare bytes and
// then the Kafka batch. The records stay as they are; compressed ones are
// inspected through d. The result is verified and validated. The error's code
// is CORRUPT_BATCH, INVALID_BATCH, TOO_LARGE or UNSUPPORTED.
func FromKafka(buf []byte, id PartitionID, d *Decoder) (Batch, error) {
	return fromKafka(buf, id, d, false)
}

// FromKafkaLog is FromKafka for a batch that was fetched from Kafka, and may have lost some
// of its records to compaction. The result is part of a transaction of the producer txn or,
// with NoProducer, has no producer.
func FromKafkaLog(buf []byte, id PartitionID, txn ProducerID, d *Decoder) (Batch, error) {
	b, err := fromKafka(buf, id, d, true)
	if err == nil && txn != NoProducer {
		binary.LittleEndian.PutUint16(b[atAttributes:], b.Attributes()|attrTransaction)
		b.SetProducer(txn, 0, 0)
	}
	return b, err
}

func fromKafka(buf []byte, id PartitionID, d *Decoder, fetched bool) (Batch, error) {
	b := Batch(buf)
	if len(b) > MaxBatchBytes {
		return nil, Errorf(CodeTooLarge, "batch: %d bytes as stored; the limit is %d", len(b), MaxBatchBytes)
	}
	if f := b.replaceKafkaHeader(id, fetched); f.code != CodeOK {
		return nil, Errorf(f.code, "batch: %s", f.reason)
	}
	section := buf[HeaderSize:]
	if codec := b.Codec(); codec != None {
		dst := d.room(d.limit())
		n, err := codec.decompressUnsized(dst, section)
		if errors.Is(err, io.ErrShortBuffer) {
			return nil, Errorf(CodeTooLarge, "batch: more than %d bytes once uncompressed", len(dst))
		} else if err != nil {
			return nil, Errorf(CodeInvalidBatch, "batch: %v; check the producer's compression.type and compression level", err)
		}
		section = dst[:n]
	}
	// Kafka's header lacks the uncompressed length, and clients get the greatest
	// time wrong.
	maxTime, err := b.scanRecords(section)
	if err != nil {
		return nil, err
	}
	binary.LittleEndian.PutUint32(b[atRecordsLength:], uint32(len(section)))
	binary.LittleEndian.PutUint64(b[atMaxTime:], uint64(maxTime))
	b.sealHeader()
	if f := b.headerFault(); f.code != CodeOK {
		return nil, Errorf(f.code, "batch: %s", f.reason)
	}
	return b, nil
}

// KafkaCompressed reports whether the header of a Kafka record batch names a
// codec.
func KafkaCompressed(batch []byte) bool {
	return len(batch) >= KafkaHeaderSize && batch[kafkaAttributes+1]&codecMask != 0
}

// KafkaRecords returns the uncompressed records of a whole Kafka record batch, which may
// exceed the limits of a Batch. It fails if they expand to more than maxBytes.
func KafkaRecords(batch []byte, maxBytes int) ([]byte, error) {
	if len(batch) < KafkaHeaderSize {
		return nil, io.ErrUnexpectedEOF
	}
	codec, section := Codec(batch[kafkaAttributes+1]&codecMask), batch[KafkaHeaderSize:]
	if codec == None {
		return section, nil
	}
	if codec == Snappy && bytes.HasPrefix(section, []byte(xerialMagic)) {
		codec = Xerial
	}
	if codec == Zstd { // the pooled decoders stop at MaxRecordsBytes
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(uint64(maxBytes)))
		if err != nil {
			return nil, err
		}
		defer d.Close()
		return d.DecodeAll(section, nil)
	}
	dst := make([]byte, maxBytes)
	n, err := codec.decompressUnsized(dst, section)
	if err != nil {
		return nil, err
	}
	return dst[:n], nil
}

// replaceKafkaHeader checks the Kafka header that ends at HeaderSize and writes
// ours over it, except for the fields that depend on the records' content.
func (b Batch) replaceKafkaHeader(id PartitionID, fetched bool) fault {
	if len(b) < HeaderSize {
		return fault{CodeInvalidBatch, "shorter than a header"}
	}
	be, le := binary.BigEndian, binary.LittleEndian
	k, records := [KafkaHeaderSize]byte(b[HeaderSize-KafkaHeaderSize:]), b[HeaderSize:]
	headerCRC, recordsCRC := crcOf(b[HeaderSize-KafkaHeaderSize+kafkaAttributes:HeaderSize]), crcOf(records)
	attr, count := be.Uint16(k[kafkaAttributes:]), be.Uint32(k[kafkaRecordCount:])
	producer, lastDelta := ProducerID(be.Uint64(k[kafkaProducerID:])), be.Uint32(k[kafkaLastOffsetDelta:])
	if fetched {
		producer, attr = NoProducer, attr&^attrTransaction
	}
	switch {
	case k[kafkaMagic] != kafkaFormat:
		return fault{CodeInvalidBatch, "only message format 2 is accepted"}
	case int(be.Uint32(k[kafkaLength:])) != KafkaHeaderSize-kafkaLeaderEpoch+len(records):
		return fault{CodeInvalidBatch, "a partition takes exactly one batch per request"}
	case combineCRC(headerCRC, recordsCRC, uint32(len(records))) != be.Uint32(k[kafkaCRC:]):
		return fault{CodeCorruptBatch, "CRC does not match"}
	case Codec(attr&codecMask) > Zstd:
		return fault{CodeUnsupported, "unknown codec"}
	case attr&attrControl != 0:
		return fault{CodeInvalidBatch, "control bit set"}
	case attr&attrTransaction != 0 && producer < 0:
		return fault{CodeInvalidBatch, "transactional, but without a producer id"}
	case int32(count) < 1 || int32(lastDelta) < int32(count)-1 || !fetched && lastDelta != count-1:
		return fault{CodeInvalidBatch, "record count and last offset delta do not agree"}
	}
	if attr &= codecMask | attrTransaction; Codec(attr&codecMask) == Snappy && bytes.HasPrefix(records, []byte(xerialMagic)) {
		attr = attr&^codecMask | uint16(Xerial)
	}
	clear(b[:HeaderSize])
	copy(b, Magic)
	le.PutUint32(b[atBatchLength:], uint32(len(b)))
	le.PutUint32(b[atRecordsCRC:], recordsCRC)
	le.PutUint64(b[atBaseTime:], be.Uint64(k[kafkaBaseTime:]))
	le.PutUint64(b[atTopicID:], uint64(id.Topic))
	le.PutUint32(b[atPartition:], uint32(id.Partition))
	le.PutUint32(b[atLastOffsetDelta:], lastDelta)
	le.PutUint32(b[atRecordCount:], count)
	le.PutUint16(b[atAttributes:], attr)
	b.Stamp(0, NoEpoch, 0, false)
	if producer < 0 { // some clients leave epoch and sequence at 0
		b.SetProducer(NoProducer, -1, -1)
	} else {
		b.SetProducer(producer, int16(be.Uint16(k[kafkaProducerEpoch:])), int32(be.Uint32(k[kafkaBaseSequence:])))
	}
	return fault{}
}

// AppendKafkaHeader appends the header that makes the records of b a Kafka
// record batch. It reads only the header of b, which dst must not overlap.
func (b Batch) AppendKafkaHeader(dst []byte) []byte {
	attr, baseTime, maxTime, size := b.Attributes(), b.BaseTime(), b.MaxTime(), uint32(b.Len()-HeaderSize)
	producer, epoch, sequence := b.Producer()
	if b.Codec() == Xerial {
		attr = attr&^codecMask | uint16(Snappy)
	}
	if b.AppendTimeType() {
		maxTime = b.AppendTime()
	}
	if b.Count() == 0 { // compaction uses these fields for other things
		baseTime, maxTime = -1, -1
	}
	if b.Control() {
		sequence = -1
	}
	be, start := binary.BigEndian, len(dst)
	dst = be.AppendUint64(dst, uint64(b.BaseOffset()))
	dst = be.AppendUint32(dst, KafkaHeaderSize-kafkaLeaderEpoch+size)
	dst = be.AppendUint32(dst, uint32(b.LeaderEpoch()))
	dst = append(dst, kafkaFormat, 0, 0, 0, 0)
	dst = be.AppendUint16(dst, attr&(codecMask|attrAppendTime|attrTransaction|attrControl))
	dst = be.AppendUint32(dst, uint32(b.LastOffsetDelta()))
	dst = be.AppendUint64(dst, uint64(baseTime))
	dst = be.AppendUint64(dst, uint64(maxTime))
	dst = be.AppendUint64(dst, uint64(producer))
	dst = be.AppendUint16(dst, uint16(epoch))
	dst = be.AppendUint32(dst, uint32(sequence))
	dst = be.AppendUint32(dst, uint32(b.Count()))
	k := dst[start:]
	be.PutUint32(k[kafkaCRC:], combineCRC(crcOf(k[kafkaAttributes:]), b.RecordsCRC(), size))
	return dst
}
