package keymap

import "math/bits"

// A Filter remembers in a few bits each which keys of one Map it has been given.
// It is a Bloom filter that keeps all bits of a key in one word.
type Filter struct {
	words   []uint64
	release func()
	sink    uint64
}

// NewFilter returns a Filter of about that many bytes, which must be closed.
func NewFilter(bytes int) *Filter {
	f := new(Filter)
	f.words, f.release = allocate[uint64](bytes/8 + 1)
	return f
}

// Close frees the memory.
func (f *Filter) Close() {
	f.words = nil
	f.release()
}

// Repeated adds keys and returns, in their place, those that were added before.
// It misses none of them, and takes more others for repeated as it fills.
func (f *Filter) Repeated(keys []Key) []Key {
	var sum uint64
	for _, k := range keys { // as in Map.Prefetch
		sum += *f.word(k)
	}
	f.sink = sum
	repeated := keys[:0]
	for _, k := range keys {
		word, mask := f.word(k), uint64(1)<<(k.low&63)|1<<(k.low>>6&63)|1<<(k.low>>12&63)|1<<(k.low>>18&63)
		if *word&mask == mask {
			repeated = append(repeated, k)
		}
		*word |= mask
	}
	return repeated
}

func (f *Filter) word(k Key) *uint64 {
	i, _ := bits.Mul64(k.high, uint64(len(f.words)))
	return &f.words[i]
}
