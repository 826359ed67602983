package shard

import (
	"bytes"
	"hash/crc32"
	"slices"

	"github.com/teralog/teralog/wire"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A Location lets ReadValue read a value without the rest of its batch. It is only a hint, since
// compaction moves records within their batches. The zero value is unknown.
type Location struct {
	position, length int32 // in the batch
	sum              uint32
}

// A Locator is a Machine that reads single values again.
type Locator interface {
	// Location returns where the runtime notes that of a record, or nil if it is not needed.
	Location(wire.Offset) *Location
}

// locate notes where a value is in b. It searches at and after from, and returns where to search for the next.
func (s *Shard) locate(b wire.Batch, from int, offset wire.Offset, value []byte) int {
	m, ok := s.machine.(Locator)
	if !ok {
		return from
	}
	at := m.Location(offset)
	if at == nil {
		return from
	}
	n := bytes.Index(b[from:], value) // any equal bytes will do
	if n < 0 {
		return from
	}
	*at = Location{int32(from + n), int32(len(value)), crc32.Checksum(value, castagnoli)}
	return from + n + len(value)
}

// ReadValue returns the value of a committed record, in buf's memory if it fits. It may wait for the disk.
// If at is outdated, it reads the whole batch and renews the locations of all its records.
func (s *Shard) ReadValue(offset wire.Offset, at Location, buf []byte) (value []byte, err error) {
	if at.length > 0 {
		buf = slices.Grow(buf[:0], int(at.length))[:at.length]
		err := s.slot.Topic.ReadPart(s.slot.partition, offset, int64(at.position), buf)
		if err == nil && crc32.Checksum(buf, castagnoli) == at.sum {
			return buf, nil
		}
	}
	found := false
	_, err = s.Read(offset, 1, func(o wire.Offset, r Record) bool {
		if o == offset {
			value, found = append(buf[:0], r.Value...), true
		}
		return true
	})
	if err == nil && !found {
		err = wire.Errorf(wire.CodeCorrupt, "it is missing from the log")
	}
	return value, err
}
