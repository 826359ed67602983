package ownership

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/base/cow"
)

// A relation links names to keys, with a value on each link, and is searched from either side.
// Like a cow.Map, it must not be written after it has been forked.
type relation[V any] struct {
	byName cow.Map[string, *[]string]
	byKey  cow.Map[string, *link[V]] // under key, NUL, name
}

type link[V any] struct {
	name, key string
	value     V
}

func (r relation[V]) fork() relation[V] { return relation[V]{cow.Fork(r.byName), cow.Fork(r.byKey)} }

// keys returns the keys that a name is linked to, in order.
func (r relation[V]) keys(name string) []string {
	if keys := cow.Get(r.byName, name); keys != nil {
		return *keys
	}
	return nil
}

// to yields the names that are linked to a key, in order.
func (r relation[V]) to(key string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for at, l := range cow.From(r.byKey, key) {
			rest, ok := strings.CutPrefix(at, key)
			if !ok || rest != "" && rest[0] != 0 || l.key == key && !yield(l.name, l.value) {
				return
			}
		}
	}
}

// names lists what to yields, without the values.
func (r relation[V]) names(key string) (names []string) {
	for name := range r.to(key) {
		names = append(names, name)
	}
	return names
}

// set replaces the links of a name, and returns its former and its present keys.
func (r *relation[V]) set(name string, links map[string]V) []string {
	old := r.keys(name)
	for _, key := range old {
		cow.Set(&r.byKey, key+"\x00"+name, nil)
	}
	if len(links) == 0 {
		cow.Set(&r.byName, name, nil)
		return old
	}
	keys := slices.Sorted(maps.Keys(links))
	for _, key := range keys {
		cow.Set(&r.byKey, key+"\x00"+name, &link[V]{name, key, links[key]})
	}
	cow.Set(&r.byName, name, &keys)
	return slices.Concat(old, keys)
}
