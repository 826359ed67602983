package cow

import (
	"cmp"
	"iter"
	"slices"
)

// maxChunk is the most entries in one chunk, the unit that a write copies.
const maxChunk = 256

// A Map is an ordered map, stored as a sorted list of sorted chunks. The zero
// Map is empty. A Map must not be written after it has been forked; any number
// of goroutines may then read it.
type Map[K cmp.Ordered, V comparable] struct {
	chunks []*chunk[K, V] // none is empty
	size   int
	owner  *byte // marks the chunks that this version may write; nil before its first write
}

type chunk[K cmp.Ordered, V any] struct {
	owner  *byte
	keys   []K
	values []V
}

// Fork returns a version of m that can be written without affecting m.
func Fork[K cmp.Ordered, V comparable](m Map[K, V]) Map[K, V] {
	return Map[K, V]{chunks: m.chunks, size: m.size}
}

// Len returns the number of entries.
func Len[K cmp.Ordered, V comparable](m Map[K, V]) int { return m.size }

// locate returns the chunk and the position in it where key is or belongs.
func locate[K cmp.Ordered, V comparable](m Map[K, V], key K) (c, at int, found bool) {
	if len(m.chunks) == 0 {
		return 0, 0, false
	}
	for end := len(m.chunks); end-c > 1; {
		if mid := (c + end) / 2; m.chunks[mid].keys[0] <= key {
			c = mid
		} else {
			end = mid
		}
	}
	at, found = slices.BinarySearch(m.chunks[c].keys, key)
	return c, at, found
}

// Get returns the value of key, or the zero value.
func Get[K cmp.Ordered, V comparable](m Map[K, V], key K) (value V) {
	if c, at, found := locate(m, key); found {
		return m.chunks[c].values[at]
	}
	return value
}

// Set stores value under key. The zero value deletes the entry.
func Set[K cmp.Ordered, V comparable](m *Map[K, V], key K, value V) {
	var zero V
	c, at, found := locate(*m, key)
	switch {
	case found && value == zero:
		remove(m, c, at)
	case found:
		writable(m, c).values[at] = value
	case value != zero:
		insert(m, c, at, key, value)
	}
}

// writable returns chunk c, after copying it if another version shares it.
func writable[K cmp.Ordered, V comparable](m *Map[K, V], c int) *chunk[K, V] {
	if m.owner == nil {
		m.owner, m.chunks = new(byte), slices.Clone(m.chunks)
	}
	if len(m.chunks) == 0 {
		m.chunks = []*chunk[K, V]{{owner: m.owner}}
	}
	if old := m.chunks[c]; old.owner != m.owner {
		m.chunks[c] = &chunk[K, V]{m.owner, slices.Clone(old.keys), slices.Clone(old.values)}
	}
	return m.chunks[c]
}

func insert[K cmp.Ordered, V comparable](m *Map[K, V], c, at int, key K, value V) {
	w := writable(m, c)
	w.keys, w.values = slices.Insert(w.keys, at, key), slices.Insert(w.values, at, value)
	m.size++
	if len(w.keys) > maxChunk {
		const half = maxChunk / 2
		upper := &chunk[K, V]{m.owner, slices.Clone(w.keys[half:]), slices.Clone(w.values[half:])}
		w.keys, w.values = slices.Clone(w.keys[:half]), slices.Clone(w.values[:half])
		m.chunks = slices.Insert(m.chunks, c+1, upper)
	}
}

func remove[K cmp.Ordered, V comparable](m *Map[K, V], c, at int) {
	w := writable(m, c)
	w.keys, w.values = slices.Delete(w.keys, at, at+1), slices.Delete(w.values, at, at+1)
	m.size--
	if len(w.keys) == 0 {
		m.chunks = slices.Delete(m.chunks, c, c+1)
	}
}

// A cursor is a position in a map.
type cursor[K cmp.Ordered, V any] struct {
	chunks []*chunk[K, V] // the current one first
	at     int
}

func (c *cursor[K, V]) done() bool { return len(c.chunks) == 0 }
func (c *cursor[K, V]) key() K     { return c.chunks[0].keys[c.at] }

// next returns the current value and advances.
func (c *cursor[K, V]) next() V {
	v := c.chunks[0].values[c.at]
	if c.at++; c.at == len(c.chunks[0].keys) {
		c.chunks, c.at = c.chunks[1:], 0
	}
	return v
}

// Values yields the values in key order.
func Values[K cmp.Ordered, V comparable](m Map[K, V]) iter.Seq[V] {
	return func(yield func(V) bool) {
		for c := (cursor[K, V]{chunks: m.chunks}); !c.done() && yield(c.next()); {
		}
	}
}

// From yields the entries whose keys are at least first, in key order.
func From[K cmp.Ordered, V comparable](m Map[K, V], first K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		c, at, _ := locate(m, first)
		for _, chunk := range m.chunks[c:] {
			for ; at < len(chunk.keys); at++ {
				if !yield(chunk.keys[at], chunk.values[at]) {
					return
				}
			}
			at = 0
		}
	}
}

// Diff yields the old and the new value of each key whose value differs between
// old and m, in key order. A missing entry appears as the zero value.
func Diff[K cmp.Ordered, V comparable](m Map[K, V], old Map[K, V]) iter.Seq2[V, V] {
	return func(yield func(V, V) bool) {
		a, b := cursor[K, V]{chunks: old.chunks}, cursor[K, V]{chunks: m.chunks}
		for !a.done() || !b.done() {
			var before, after V
			switch {
			case b.done() || !a.done() && a.key() < b.key():
				before = a.next()
			case a.done() || b.key() < a.key():
				after = b.next()
			case a.chunks[0] == b.chunks[0]:
				a, b = cursor[K, V]{chunks: a.chunks[1:]}, cursor[K, V]{chunks: b.chunks[1:]}
			default:
				before, after = a.next(), b.next()
			}
			if before != after && !yield(before, after) {
				return
			}
		}
	}
}
