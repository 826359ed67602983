package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// ReleaseProducer is the producer id under which brokers append delayed records
// that have fallen due. Partitions never forget it, and clients may not use it.
const ReleaseProducer ProducerID = 1 << 61

// FirstTxnProducer is the least producer id that transaction coordinators give out.
const FirstTxnProducer ProducerID = 1 << 62

// MarkerEpoch is the last producer epoch. It is reserved for markers, so that a
// transaction in any other epoch can be fenced.
const MarkerEpoch int16 = math.MaxInt16

// A Marker ends a producer's open transaction in one partition. It is stored as
// a control batch with one record in Kafka's big-endian coding, plus a header:
//
//	key    | version i16 = 0 | 0 abort, 1 commit i16 |
//	value  | version i16 = 0 | coordinator epoch i32 |
//	"txn"  | number i64 |
type Marker struct {
	Producer         ProducerID
	Epoch            int16 // batches of older producer epochs are refused from here on
	Commit           bool
	CoordinatorEpoch Epoch
	// Number counts the producer's transactions from 1, which lets a partition
	// recognize a repeated marker. It is 0 in a marker that a partition's leader
	// writes for a transaction that no coordinator will end.
	Number int64
}

const markerHeader = "txn"

// Batch encodes m for one partition. time is in ms since the epoch.
func (m Marker) Batch(id PartitionID, time int64) Batch {
	key := AppendBool([]byte{0, 0, 0}, m.Commit)
	value := binary.BigEndian.AppendUint32([]byte{0, 0}, uint32(m.CoordinatorEpoch))
	number := Header{[]byte(markerHeader), binary.BigEndian.AppendUint64(nil, uint64(m.Number))}
	builder := NewBuilder(BuilderOptions{Topic: id.Topic, Partition: id.Partition, Producer: m.Producer, ProducerEpoch: m.Epoch, MaxBytes: 256})
	builder.Add(time, key, value, []Header{number}) // Build fails if it did not fit
	buf, err := builder.Build()
	if err != nil {
		panic(fmt.Sprintf("BUG: encode marker %+v: %v", m, err))
	}
	defer buf.Release()
	b := Batch(slices.Clone(buf.B))
	binary.LittleEndian.PutUint16(b[atAttributes:], attrTransaction|attrControl)
	b.sealHeader()
	return b
}

// Marker decodes the transaction marker in b, which must be a whole batch. ok is
// false if b is anything else.
func (b Batch) Marker() (m Marker, ok bool) {
	if !b.Control() || !b.Transactional() || b.Count() != 1 || len(b) != b.Len() {
		return Marker{}, false
	}
	var d Decoder
	defer d.Release()
	err := b.Records(&d, func(r *Record) error {
		if len(r.Key) != 4 || binary.BigEndian.Uint32(r.Key) > 1 || len(r.Value) != 6 ||
			len(r.Headers) != 1 || string(r.Headers[0].Key) != markerHeader || len(r.Headers[0].Value) != 8 {
			return ErrCorrupt
		}
		m.Producer, m.Epoch, _ = b.Producer()
		m.Commit = r.Key[3] == 1
		m.CoordinatorEpoch = Epoch(binary.BigEndian.Uint32(r.Value[2:]))
		m.Number = int64(binary.BigEndian.Uint64(r.Headers[0].Value))
		return nil
	})
	return m, err == nil
}

// An AbortedTxn says that a producer's transactional batches from offset First
// up to the marker at Last were aborted.
type AbortedTxn struct {
	Producer    ProducerID
	First, Last Offset
}

// Covers reports whether b, of which the header suffices, belongs to a.
func (a AbortedTxn) Covers(b Batch) bool {
	id, _, _ := b.Producer()
	return id == a.Producer && b.Transactional() && a.First <= b.BaseOffset() && b.BaseOffset() <= a.Last
}
