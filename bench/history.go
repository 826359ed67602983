package bench

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/teralog/teralog/wire"
)

// An ID tells one record of one run from all others. It travels in the record's
// value, so the checker never has to believe a broker which record it returns.
type ID struct {
	Run      uint32
	Producer uint32
	Counter  uint64 // from 0 without a gap, one a record of the producer
}

// valueSize is the least size of a value that holds an ID.
const valueSize = 24

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendValue appends a record value of size bytes, at least 24, that carries
// id. All of it is covered by a CRC, and its padding differs from record to
// record, so that bytes of one cannot pass for those of another.
func AppendValue(dst []byte, id ID, size int) []byte {
	at := len(dst)
	le := binary.LittleEndian
	dst = le.AppendUint32(dst, 0)
	dst = le.AppendUint32(dst, id.Run)
	dst = le.AppendUint32(dst, id.Producer)
	dst = le.AppendUint32(dst, uint32(size))
	dst = le.AppendUint64(dst, id.Counter)
	x := id.Counter*0x9E3779B97F4A7C15 + uint64(id.Producer) + 1
	for len(dst)-at+8 <= size {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		dst = le.AppendUint64(dst, x)
	}
	for len(dst)-at < size {
		dst = append(dst, byte(x))
	}
	le.PutUint32(dst[at:], crc32.Checksum(dst[at+4:], castagnoli))
	return dst
}

// ParseValue reads the ID that AppendValue wrote.
func ParseValue(b []byte) (ID, error) {
	le := binary.LittleEndian
	switch {
	case len(b) < valueSize:
		return ID{}, fmt.Errorf("value of %d bytes, the minimum is %d", len(b), valueSize)
	case crc32.Checksum(b[4:], castagnoli) != le.Uint32(b):
		return ID{}, errors.New("value with a wrong checksum")
	case int(le.Uint32(b[12:])) != len(b):
		return ID{}, fmt.Errorf("value of %d bytes says it has %d", len(b), le.Uint32(b[12:]))
	}
	return ID{le.Uint32(b[4:]), le.Uint32(b[8:]), le.Uint64(b[16:])}, nil
}

// An Outcome is what a client knows of a record it sent.
type Outcome uint8

// The outcomes.
const (
	OK   Outcome = iota // acknowledged
	Fail                // every attempt ended in a definite error: never in the log
	Info                // anything else: in the log, or not, or later
)

// An Event is one thing a client, or the test itself, saw. Events of a run are
// in the order in which they happened.
type Event interface{ isEvent() }

// Sent says that a producer gave a record to its client.
type Sent struct {
	ID         ID
	Partition  wire.PartitionID
	Idempotent bool
}

// Decided says what became of it.
type Decided struct {
	ID      ID
	Outcome Outcome
	Offset  wire.Offset // with OK; -1: the broker no longer knew
	Epoch   wire.Epoch  // with OK, if known; else wire.NoEpoch
}

// Polled says what one poll of one consumer returned of one partition.
type Polled struct {
	Consumer  uint32
	Partition wire.PartitionID
	Position  wire.Offset // before the poll
	Next      wire.Offset // the position after it
	Reads     []Read
}

// A Read is a record as a consumer got it.
type Read struct {
	Offset wire.Offset
	Epoch  wire.Epoch
	ID     ID   // if Sound
	Sound  bool // the value's checksum and length are right
}

// Sought says that a consumer moved its position by itself, so that its next
// poll need not follow the last one.
type Sought struct {
	Consumer  uint32
	Partition wire.PartitionID
}

// Lossy says that a machine crashed in a mode that may lose records: those at
// Keep and beyond, which were appended under an epoch below Epoch. Anything
// below Keep, and anything in modes that lose nothing, must survive; then there
// is no such event.
type Lossy struct {
	Partition wire.PartitionID
	Keep      wire.Offset
	Epoch     wire.Epoch // of the leader after the crash
}

// Drained is everything a partition held at the end of the run.
type Drained struct {
	Partition wire.PartitionID
	Start     wire.Offset // what lay below it was deleted by retention or trim
	Reads     []Read
}

func (*Sent) isEvent()    {}
func (*Decided) isEvent() {}
func (*Polled) isEvent()  {}
func (*Sought) isEvent()  {}
func (*Lossy) isEvent()   {}
func (*Drained) isEvent() {}
