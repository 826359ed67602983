package sender

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/teralog/teralog/wire"
)

// murmur2 is the hash of Kafka's default partitioner. It must never change, or producers
// would disagree on the partition of a key.
func murmur2(key []byte) uint32 {
	const (
		seed = 0x9747b28c
		m    = 0x5bd1e995
		r    = 24
	)
	h := seed ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := binary.LittleEndian.Uint32(key) * m
		k ^= k >> r
		h = h*m ^ k*m
	}
	switch len(key) {
	case 3:
		h ^= uint32(key[2]) << 16
		fallthrough
	case 2:
		h ^= uint32(key[1]) << 8
		fallthrough
	case 1:
		h = (h ^ uint32(key[0])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}

// PartitionOf returns the partition of a key among n partitions.
func PartitionOf(key []byte, n int32) int32 {
	return int32(murmur2(key)&0x7fffffff) % n
}

// A Partitioner is a client.Partitioner.
type Partitioner interface {
	Partition(topic string, key []byte, n int32) int32
}

// Partition returns the partition that custom chooses for a key, or PartitionOf if it is nil.
func Partition(custom Partitioner, topic string, key []byte, n int32) (int32, error) {
	if custom == nil {
		return PartitionOf(key, n), nil
	}
	return customPartition(custom, topic, key, n)
}

// customPartition turns a panic into an error, since it would leave the sender's locks in any state.
func customPartition(custom Partitioner, topic string, key []byte, n int32) (p int32, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = wire.Errorf(wire.CodeUnknownPartition, "the partitioner panicked for topic %q: %v", topic, cause)
		}
	}()
	p = custom.Partition(topic, key, n)
	if p < 0 || p >= n {
		return 0, wire.Errorf(wire.CodeUnknownPartition, "the partitioner chose %d, but topic %q has partitions 0 to %d", p, topic, n-1)
	}
	return p, nil
}

// sticky sends keyless records to one partition after another, so that batches fill.
// The first is random, or all producers would start with the same.
type sticky struct {
	current int32
	chosen  bool
	filled  int // bytes of the batches closed there since the last advance
}

func (s *sticky) partition(n int32) int32 {
	if !s.chosen {
		s.current, s.chosen = rand.Int32N(n), true
	}
	return s.current % n
}

// is reports whether p is the current one of n partitions.
func (s *sticky) is(p, n int32) bool { return s.chosen && s.current%n == p }

// add counts a closed batch of partition p.
func (s *sticky) add(p, n int32, bytes int) {
	if s.is(p, n) {
		s.filled += bytes
	}
}

// advance moves on if p is the current partition.
func (s *sticky) advance(p, n int32) {
	if s.is(p, n) {
		s.current, s.filled = (p+1)%n, 0
	}
}
