package wire

import (
	"encoding/binary"
	"math"
	"slices"
)

// Compaction leaves no gaps between batches: an empty batch stands for those it
// removed whole. Such a batch has no times and no producer, so it is valid
// in every version. Where a replica still needs the producer's sequence numbers, they
// are kept in the two unused time fields, which are otherwise -1:
//
//	baseTime | producer id i64 |    maxTime | baseSequence i32 | epoch i16 | -1 i16 |

// AppendEmpty appends an empty batch with the offsets, leader epoch and append
// time of b. With keepProducer, RestoreProducer can recover b's producer fields.
func (b Batch) AppendEmpty(dst []byte, keepProducer bool) []byte {
	le := binary.LittleEndian
	id, epoch, seq := b.RestoreProducer().Producer()
	if !keepProducer {
		id, epoch, seq = NoProducer, -1, -1
	}
	dst = append(dst, b[:HeaderSize]...)
	p := Batch(dst[len(dst)-HeaderSize:])
	le.PutUint64(p[atBaseTime:], uint64(id))
	le.PutUint64(p[atMaxTime:], 0xffff<<48|uint64(uint16(epoch))<<32|uint64(uint32(seq)))
	p.setRecords(0, 0, 0)
	p.SetProducer(NoProducer, -1, -1)
	return dst
}

// RestoreProducer returns b, or, if b is an empty batch that kept its producer, a
// copy whose Producer method reports it. The copy is not valid for storing.
func (b Batch) RestoreProducer() Batch {
	if b.Count() > 0 || b.BaseTime() <= 0 || b.MaxTime()>>48 != -1 {
		return b
	}
	p := slices.Clone(b[:HeaderSize])
	p.SetProducer(ProducerID(b.BaseTime()), int16(b.MaxTime()>>32), int32(b.MaxTime()))
	return p
}

// MergeEmpty extends the empty batch b over the empty batch that follows it. It
// refuses if their leader epochs differ, if either keeps a producer, or if one
// batch cannot span so many offsets.
func (b Batch) MergeEmpty(next Batch) bool {
	delta := next.LastOffset() - b.BaseOffset()
	if b.BaseTime() != -1 || next.BaseTime() != -1 || b.LeaderEpoch() != next.LeaderEpoch() || delta >= math.MaxInt32 {
		return false
	}
	binary.LittleEndian.PutUint32(b[atLastOffsetDelta:], uint32(delta))
	b.Stamp(b.BaseOffset(), b.LeaderEpoch(), next.AppendTime(), false)
	return true
}

// ClipEmpty returns a copy of the empty batch b that covers only its offsets in
// [from, to), of which there is at least one. Replicas compact independently, so
// one's batch boundary can lie inside another's empty batch.
func (b Batch) ClipEmpty(from, to Offset) Batch {
	from, to = max(from, b.BaseOffset()), min(to, b.NextOffset())
	p := Batch(b.AppendEmpty(nil, from == b.BaseOffset() && to == b.NextOffset()))
	binary.LittleEndian.PutUint32(p[atLastOffsetDelta:], uint32(to-from-1))
	p.Stamp(from, b.LeaderEpoch(), b.AppendTime(), false)
	return p
}

// MarkControl sets the control bit of the empty batch b, so that readers skip it unread.
func (b Batch) MarkControl() { b.setRecords(0, 0, attrControl) }

// AppendCompacted appends b with only the records whose entry in keep is true, at
// least one. d has just read all records of b without error. The result has b's codec and is
// not transactional: compaction keeps only committed records. The error is TOO_LARGE
// if the records no longer compress into a batch.
func (b Batch) AppendCompacted(dst []byte, d *Decoder, keep []bool) ([]byte, error) {
	return b.appendSubset(dst, d, keep, b.Attributes()&^attrTransaction)
}

func (b Batch) appendSubset(dst []byte, d *Decoder, keep []bool, attr uint16) ([]byte, error) {
	at := len(dst)
	if !slices.Contains(keep, false) {
		dst = append(dst, b...)
		Batch(dst[at:]).setRecords(b.Count(), b.RecordsLength(), attr)
		return dst, nil
	}
	dst = append(dst, b[:HeaderSize]...)
	section, count, maxTime := d.r.b, 0, int64(math.MinInt64)
	for _, kept := range keep {
		length, n := binary.Varint(section)
		record := section[:n+int(length)]
		section = section[len(record):]
		if kept {
			delta, _ := binary.Varint(record[n+1:])
			dst, count, maxTime = append(dst, record...), count+1, max(maxTime, b.BaseTime()+delta)
		}
	}
	length, codec := len(dst)-at-HeaderSize, b.Codec()
	if codec != None { // a reader of the original may know no other codec
		withEncoded(codec, dst[at+HeaderSize:], func(encoded []byte) {
			if HeaderSize+len(encoded) > MaxBatchBytes && len(encoded) >= length {
				codec = None
				return
			}
			dst = append(dst[:at+HeaderSize], encoded...)
		})
	}
	if size := len(dst) - at; size > MaxBatchBytes {
		return dst[:at], Errorf(CodeTooLarge, "the batch at offset %d would grow to %d bytes", b.BaseOffset(), size)
	}
	binary.LittleEndian.PutUint64(dst[at+atMaxTime:], uint64(maxTime))
	Batch(dst[at:]).setRecords(count, length, attr&^codecMask|uint16(codec))
	return dst, nil
}

// setRecords makes the header describe the bytes that follow it.
func (b Batch) setRecords(count, length int, attr uint16) {
	le := binary.LittleEndian
	le.PutUint32(b[atBatchLength:], uint32(len(b)))
	le.PutUint32(b[atRecordsCRC:], crcOf(b[HeaderSize:]))
	le.PutUint32(b[atRecordCount:], uint32(count))
	le.PutUint32(b[atRecordsLength:], uint32(length))
	le.PutUint16(b[atAttributes:], attr)
	b.sealHeader()
}
