package delay

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A keyHash has the number of a bucket, and then a fingerprint.
type keyHash uint32

const (
	bucketBits      = 14
	chunkBits       = 7 // buckets are allocated in chunks
	fingerprintBits = 12
	slotBits        = 32 - fingerprintBits // room for four times maxPages
	slotMask        = 1<<slotBits - 1

	// A sweep begins with so many retired slots, or with minStale items of theirs that are a ninth of all.
	maxRetired = maxPages / 2
	minStale   = 4096
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// hashKey leaves out the partition, which may have changed since the key was scheduled.
func hashKey(topic wire.TopicID, key []byte) keyHash {
	const golden = 0x9e3779b97f4a7c15 // spreads the checksums of similar keys
	return keyHash((uint64(crc32.Checksum(key, castagnoli)) ^ uint64(topic)) * golden >> (64 - bucketBits - fingerprintBits))
}

func (h keyHash) bucket() uint32 { return uint32(h) >> fingerprintBits }

func (h keyHash) item(slot int32) uint32 { return uint32(h)<<slotBits | uint32(slot) }

// A keyIndex finds the pages that may hold a key, in four bytes for each record. It is built
// from the pages and not stored. The zero value is empty.
//
// A follower deletes a page without reading it, so its items stay until a sweep, and its slot until after that.
type keyIndex struct {
	chunks      [1 << (bucketBits - chunkBits)]*[1 << chunkBits][]uint32 // of buckets; each item is a fingerprint and a slot
	recent      [64]keyHash                                              // of the page that is being added, plus one
	slots       []*page                                                  // nil if not in use
	live, stale int                                                      // items

	free, retired []int32
	sweeping      []int32 // the slots that the sweep under way will free
	swept         uint32  // buckets
}

func (x *keyIndex) bucket(n uint32) *[]uint32 {
	chunk := &x.chunks[n>>chunkBits]
	if *chunk == nil {
		*chunk = new([1 << chunkBits][]uint32)
	}
	return &(*chunk)[n%(1<<chunkBits)]
}

// add must be called for all entries of a page before any of another.
func (x *keyIndex) add(p *page, e entry) {
	key := e.key()
	if key == nil {
		return
	}
	if p.keys == 0 {
		p.slot = x.takeSlot()
		x.slots[p.slot] = p
		clear(x.recent[:])
	}
	h := hashKey(p.target.id.Topic, key)
	recent := &x.recent[int(h)%len(x.recent)]
	if *recent == h+1 {
		return
	}
	*recent = h + 1
	items := x.bucket(h.bucket())
	if len(*items) == cap(*items) {
		*items = withRoom(*items)
	}
	*items = append(*items, h.item(p.slot))
	p.keys++
	x.live++
}

// withRoom returns a copy with less spare capacity than append would give it.
func withRoom(items []uint32) []uint32 {
	return append(slices.Grow([]uint32(nil), len(items)+len(items)/8+2), items...)
}

func (x *keyIndex) takeSlot() (slot int32) {
	if n := len(x.free); n > 0 {
		slot, x.free = x.free[n-1], x.free[:n-1]
		return slot
	}
	if len(x.slots) > slotMask {
		panic(fmt.Sprintf("BUG: %d slots of a key index are taken, %d by deleted pages", len(x.slots), len(x.retired)+len(x.sweeping)))
	}
	x.slots = append(x.slots, nil)
	return int32(len(x.slots) - 1)
}

// find returns a new list. Its pages may be in any state, and of any topic.
func (x *keyIndex) find(h keyHash) (pages []*page) {
	for _, item := range *x.bucket(h.bucket()) {
		if item&^slotMask == h.item(0) && x.slots[item&slotMask] != nil {
			pages = append(pages, x.slots[item&slotMask])
		}
	}
	return slices.Compact(pages)
}

// prune ends the finding of some pages under a hash.
func (x *keyIndex) prune(h keyHash, pages map[*page]bool) {
	if len(pages) > 0 && x.live > 0 {
		x.filter(h.bucket(), func(item uint32) bool { return item&^slotMask == h.item(0) && pages[x.slots[item&slotMask]] })
	}
}

func (x *keyIndex) filter(bucket uint32, drop func(item uint32) bool) {
	items := x.bucket(bucket)
	*items = slices.DeleteFunc(*items, drop)
	if cap(*items) > len(*items)*3/2+8 {
		*items = withRoom(*items)
	}
}

// remove follows the deletion of a page, which pays for a part of the sweep.
func (x *keyIndex) remove(p *page) {
	n := int(p.keys)
	if n == 0 {
		return
	}
	p.keys, x.slots[p.slot], x.retired = 0, nil, append(x.retired, p.slot)
	x.live, x.stale = x.live-n, x.stale+n
	if x.live == 0 {
		*x = keyIndex{}
		return
	}
	if x.sweeping == nil && (x.stale >= max(x.live/8, minStale) || len(x.retired) >= maxRetired) {
		x.sweeping, x.retired, x.stale, x.swept = x.retired, nil, 0, 0
	}
	for budget := 64*n + 1024; x.sweeping != nil && budget > 0; {
		budget -= len(*x.bucket(x.swept)) + 1
		x.filter(x.swept, func(item uint32) bool { return x.slots[item&slotMask] == nil })
		x.swept++
		if x.swept == 1<<bucketBits {
			x.free, x.sweeping = append(x.free, x.sweeping...), nil
		}
	}
}
