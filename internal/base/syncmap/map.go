// Package syncmap provides a sync.Map for struct fields.
//
// A sync.Map contains a generic type, whose methods Go compiles again in every package that
// can reach the struct. This one hides it behind an interface value. Its methods are not
// inlined, since that would show it to their callers.
package syncmap

import (
	"sync"
	"sync/atomic"
)

// A Map acts as a sync.Map. The zero Map is empty, and must not be copied after its first use.
type Map struct {
	inner atomic.Value // a *sync.Map
}

// unwrap is no method, because the compiler also follows the signatures of methods.
func unwrap(m *Map) *sync.Map {
	if inner, ok := m.inner.Load().(*sync.Map); ok {
		return inner
	}
	m.inner.CompareAndSwap(nil, new(sync.Map))
	return m.inner.Load().(*sync.Map)
}

// Load is [sync.Map.Load].
//
//go:noinline
func (m *Map) Load(key any) (value any, ok bool) { return unwrap(m).Load(key) }

// Store is [sync.Map.Store].
//
//go:noinline
func (m *Map) Store(key, value any) { unwrap(m).Store(key, value) }

// LoadOrStore is [sync.Map.LoadOrStore].
//
//go:noinline
func (m *Map) LoadOrStore(key, value any) (actual any, loaded bool) {
	return unwrap(m).LoadOrStore(key, value)
}

// LoadAndDelete is [sync.Map.LoadAndDelete].
//
//go:noinline
func (m *Map) LoadAndDelete(key any) (value any, loaded bool) { return unwrap(m).LoadAndDelete(key) }

// Delete is [sync.Map.Delete].
//
//go:noinline
func (m *Map) Delete(key any) { unwrap(m).Delete(key) }

// Range is [sync.Map.Range].
//
//go:noinline
func (m *Map) Range(f func(key, value any) bool) { unwrap(m).Range(f) }

// Clear is [sync.Map.Clear].
//
//go:noinline
func (m *Map) Clear() { unwrap(m).Clear() }

// Swap is [sync.Map.Swap].
//
//go:noinline
func (m *Map) Swap(key, value any) (previous any, loaded bool) { return unwrap(m).Swap(key, value) }

// CompareAndSwap is [sync.Map.CompareAndSwap].
//
//go:noinline
func (m *Map) CompareAndSwap(key, old, value any) bool {
	return unwrap(m).CompareAndSwap(key, old, value)
}
