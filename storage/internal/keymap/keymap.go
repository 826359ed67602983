package keymap

import (
	"hash/maphash"
	"math/bits"
)

// BytesPerKey is the memory that a Map takes for each key it has room for:
// 16-byte slots, filled to four fifths.
const BytesPerKey = 20

// A Key is a hashed record key with a position.
type Key struct {
	high uint64
	low  uint32 // never 0, which marks a free slot
	// Position orders the records of one key.
	Position uint32
}

// A Map is a hash table with linear probing. It belongs to one goroutine.
type Map struct {
	slots   []Key
	free    int
	release func()
	seeds   [2]maphash.Seed
	sink    uint32 // keeps the loads of Prefetch from being optimized away
}

// New returns a Map with room for n keys, which must be closed.
func New(n int) *Map {
	m := &Map{free: n, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	m.slots, m.release = allocate[Key](n + n/4 + 1)
	return m
}

// A Fingerprint is 64 bits of a Key. It is valid for all Maps from NewComparable in one process.
type Fingerprint uint64

// Fingerprint returns the fingerprint of k.
func (k Key) Fingerprint() Fingerprint { return Fingerprint(k.high) }

var fingerprintSeed = maphash.MakeSeed()

// NewComparable is like New, but all such Maps give a key the same Fingerprint.
func NewComparable(n int) *Map {
	m := New(n)
	m.seeds[0] = fingerprintSeed
	return m
}

// MayHold reports whether a key with that fingerprint was put.
func (m *Map) MayHold(f Fingerprint) bool {
	for i := m.home(Key{high: uint64(f)}); m.slots[i].low != 0; i = (i + 1) % len(m.slots) {
		if m.slots[i].Fingerprint() == f {
			return true
		}
	}
	return false
}

// Close frees the memory.
func (m *Map) Close() {
	m.slots = nil
	m.release()
}

// Free returns how many more keys fit.
func (m *Map) Free() int { return m.free }

// Hash returns the Key of a record, valid for this Map only.
func (m *Map) Hash(key []byte, position uint32) Key {
	return Key{maphash.Bytes(m.seeds[0], key), max(uint32(maphash.Bytes(m.seeds[1], key)), 1), position}
}

// Prefetch loads the slots of keys in one loop, so that the cache misses overlap.
func (m *Map) Prefetch(keys []Key) {
	var sum uint32
	for _, k := range keys {
		sum += m.slots[m.home(k)].low
	}
	m.sink = sum
}

// Put records k as the latest of its key. A new key needs Free to be above 0.
func (m *Map) Put(k Key) {
	s := m.slot(k)
	if s.low == 0 {
		m.free--
	}
	*s = k
}

// Superseded reports whether the key of k was put with a greater position.
func (m *Map) Superseded(k Key) bool { return m.slot(k).Position > k.Position }

func (m *Map) home(k Key) int {
	i, _ := bits.Mul64(k.high, uint64(len(m.slots)))
	return int(i)
}

func (m *Map) slot(k Key) *Key {
	for i := m.home(k); ; i++ {
		if i == len(m.slots) {
			i = 0
		}
		if s := &m.slots[i]; s.low == 0 || s.high == k.high && s.low == k.low {
			return s
		}
	}
}
