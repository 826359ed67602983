package main

import (
	"encoding/binary"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A batch starts with a record batch in Kafka's format:
//
//	| baseOffset i64 | length i32 | epoch i32 | magic i8 | CRC u32 | … | count i32 | records |
//	0                8            12          16         17        21  57
type batch []byte

func (b batch) setBaseOffset(offset int64) { binary.BigEndian.PutUint64(b, uint64(offset)) }

func (b batch) size() int { return 12 + int(binary.BigEndian.Uint32(b[8:])) }

func (b batch) records() int64 { return int64(binary.BigEndian.Uint32(b[57:])) }

// intact checks the CRC. Nothing may follow the batch.
func (b batch) intact() bool {
	return crc32.Checksum(b[21:], castagnoli) == binary.BigEndian.Uint32(b[17:])
}

// ringBytes is how much of its newest batches a leader can serve.
const ringBytes = 32 << 20

// A ring keeps copies of the newest batches, and overwrites the oldest.
type ring struct {
	bytes []byte
	next  int
}

func newRing() ring {
	r := ring{bytes: make([]byte, ringBytes)}
	for i := range r.bytes { // takes the page faults before the measurement
		r.bytes[i] = 1
	}
	return r
}

func (r *ring) keep(b batch) batch {
	if r.next+len(b) > len(r.bytes) {
		r.next = 0
	}
	kept := r.bytes[r.next : r.next+len(b)]
	r.next += copy(kept, b)
	return kept
}
