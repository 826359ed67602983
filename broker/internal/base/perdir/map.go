package perdir

import (
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/storage"
)

// A Map has a value for each directory. The zero Map is empty. Reads take no lock, and
// may run beside one Add. Callers must not change the slices that they get.
type Map[T any] struct{ current atomic.Pointer[entries[T]] }

type entries[T any] struct {
	dirs   []*storage.Dir
	values []T
}

func (m *Map[T]) load() entries[T] {
	if e := m.current.Load(); e != nil {
		return *e
	}
	return entries[T]{}
}

// Add adds a directory.
func (m *Map[T]) Add(dir *storage.Dir, value T) {
	e := m.load()
	m.current.Store(&entries[T]{append(e.dirs, dir), append(e.values, value)})
}

// Get returns the value of a directory, or the zero value.
func (m *Map[T]) Get(dir *storage.Dir) (value T) {
	e := m.load()
	if i := slices.Index(e.dirs, dir); i >= 0 {
		value = e.values[i]
	}
	return value
}

// Dirs returns the directories in the order of their addition.
func (m *Map[T]) Dirs() []*storage.Dir { return m.load().dirs }

// Values returns the values in that order.
func (m *Map[T]) Values() []T { return m.load().values }
