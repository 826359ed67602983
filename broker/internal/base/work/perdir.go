package work

import (
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/storage"
)

// A PerDir has a value for each directory. The zero PerDir is empty. Reads take no lock, and
// may run beside one Add. Callers must not change the slices that they get.
type PerDir[T any] struct{ current atomic.Pointer[dirEntries[T]] }

type dirEntries[T any] struct {
	dirs   []*storage.Dir
	values []T
}

func (m *PerDir[T]) load() dirEntries[T] {
	if e := m.current.Load(); e != nil {
		return *e
	}
	return dirEntries[T]{}
}

// Add adds a directory.
func (m *PerDir[T]) Add(dir *storage.Dir, value T) {
	e := m.load()
	m.current.Store(&dirEntries[T]{append(e.dirs, dir), append(e.values, value)})
}

// Get returns the value of a directory, or the zero value.
func (m *PerDir[T]) Get(dir *storage.Dir) (value T) {
	e := m.load()
	if i := slices.Index(e.dirs, dir); i >= 0 {
		value = e.values[i]
	}
	return value
}

// Dirs returns the directories in the order of their addition.
func (m *PerDir[T]) Dirs() []*storage.Dir { return m.load().dirs }

// Values returns the values in that order.
func (m *PerDir[T]) Values() []T { return m.load().values }
