package dedup

import "github.com/teralog/teralog/wire"

// A slot holds the low bits of an offset under a tag from the hash. With the bits that choose
// the shard, a wrong candidate takes 36 equal bits: one look-up in 7,000 among ten million ids.
const (
	shardBits  = 8
	offsetBits = 36
	tagBits    = 64 - offsetBits
	offsetMask = 1<<offsetBits - 1

	slotBytes  = 8
	shardBytes = 32

	// In percent. A shard is rebuilt with targetLoad if it is fuller than maxLoad, or if expiry leaves less than minLoad.
	minLoad, targetLoad, maxLoad = 52, 56, 80
	minSlots                     = 4
)

// A table maps hashes to the offsets from floor on. It may yield offsets of other hashes too.
// It is split into shards, so that a rebuild is short and needs little extra memory.
type table struct {
	memory *memory
	shards []shard // nil while it is empty
	floor  wire.Offset
	newest wire.Offset // the highest that was added
	bytes  int64       // taken from memory
}

// A shard uses open addressing with linear probing. A free slot is 0.
type shard struct {
	slots []uint64
	used  int // including the expired ones
}

func split(hash uint64) (shard int, tag uint64) {
	return int(hash & (1<<shardBits - 1)), max(hash>>offsetBits, 1)
}

func (s *shard) home(tag uint64) int { return int(tag * uint64(len(s.slots)) >> tagBits) }

func (s *shard) after(i int) int {
	if i+1 == len(s.slots) {
		return 0
	}
	return i + 1
}

func (s *shard) put(slot uint64) {
	i := s.home(slot >> offsetBits)
	for s.slots[i] != 0 {
		i = s.after(i)
	}
	s.slots[i] = slot
	s.used++
}

func (t *table) offsetOf(slot uint64) wire.Offset {
	return t.newest - wire.Offset((uint64(t.newest)-slot)&offsetMask)
}

// appendOffsets appends the offsets that were added under a hash.
func (t *table) appendOffsets(dst []wire.Offset, hash uint64) []wire.Offset {
	n, tag := split(hash)
	if t.shards == nil || t.shards[n].used == 0 {
		return dst
	}
	s := &t.shards[n]
	for i := s.home(tag); s.slots[i] != 0; i = s.after(i) {
		if s.slots[i]>>offsetBits == tag && t.offsetOf(s.slots[i]) >= t.floor {
			dst = append(dst, t.offsetOf(s.slots[i]))
		}
	}
	return dst
}

// add returns false if there is no memory for the offset.
func (t *table) add(hash uint64, offset wire.Offset) bool {
	if t.shards == nil {
		if !t.take(shardBytes << shardBits) {
			return false
		}
		t.shards = make([]shard, 1<<shardBits)
	}
	n, tag := split(hash)
	s := &t.shards[n]
	if 100*(s.used+1) > maxLoad*len(s.slots) && !t.rebuild(s, t.live(s)+1) {
		return false
	}
	t.newest = max(t.newest, offset)
	s.put(tag<<offsetBits | uint64(offset)&offsetMask)
	return true
}

func (t *table) isLive(slot uint64) bool { return slot != 0 && t.offsetOf(slot) >= t.floor }

func (t *table) live(s *shard) (n int) {
	for _, slot := range s.slots {
		if t.isLive(slot) {
			n++
		}
	}
	return n
}

// rebuild drops a shard's expired offsets, and sizes it for so many.
func (t *table) rebuild(s *shard, offsets int) bool {
	old, size := s.slots, max(100*offsets/targetLoad+1, minSlots)
	if !t.take(int64(size-len(old)) * slotBytes) {
		return false
	}
	*s = shard{slots: make([]uint64, size)}
	for _, slot := range old {
		if t.isLive(slot) {
			s.put(slot)
		}
	}
	return true
}

// expire forgets the offsets below floor, and frees their memory.
func (t *table) expire(floor wire.Offset) {
	if floor <= t.floor {
		return
	}
	if t.floor = floor; floor > t.newest {
		t.clear()
	}
	for i := range t.shards {
		s := &t.shards[i]
		if live := t.live(s); 100*live < minLoad*len(s.slots) && len(s.slots) > 2*minSlots {
			t.rebuild(s, live)
		}
	}
}

func (t *table) clear() {
	t.take(-t.bytes)
	t.shards, t.newest = nil, 0
}

// take gives memory back if bytes is negative.
func (t *table) take(bytes int64) bool {
	if !t.memory.change(bytes) {
		return false
	}
	t.bytes += bytes
	return true
}
