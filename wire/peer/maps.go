package peer

import (
	"cmp"
	"maps"
	"slices"

	"github.com/teralog/teralog/wire"
)

// appendMap appends a counted array of entries, ascending by key.
func appendMap[K cmp.Ordered, V any](dst []byte, m map[K]V, entry func([]byte, K, V) []byte) []byte {
	dst = wire.AppendCount(dst, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		dst = entry(dst, key, m[key])
	}
	return dst
}

// readMap reads entries of at least minBytes each into a new map.
func readMap[K comparable, V any](r *wire.Reader, minBytes int, entry func() (K, V)) map[K]V {
	m := map[K]V{}
	for n := r.Count(minBytes); n > 0 && r.Err() == nil; n-- {
		key, value := entry()
		m[key] = value
	}
	return m
}
