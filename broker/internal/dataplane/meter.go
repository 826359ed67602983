package dataplane

import (
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/wire"
)

// A FetchMeter counts the bytes that clients fetch from each partition, but only between
// Start and Stop. Those calls may nest. It is safe for concurrent use.
type FetchMeter struct {
	mu    sync.Mutex // orders Start and Stop
	users int
	bytes atomic.Pointer[syncmap.Map] // wire.PartitionID to *atomic.Int64; nil: stopped
}

// Start begins counting.
func (m *FetchMeter) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.users++; m.users == 1 {
		m.bytes.Store(new(syncmap.Map))
	}
}

// Stop undoes Start.
func (m *FetchMeter) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.users--; m.users == 0 {
		m.bytes.Store(nil)
	}
}

// Bytes returns a partition's count. The meter must be started.
func (m *FetchMeter) Bytes(id wire.PartitionID) int64 {
	if n, ok := m.bytes.Load().Load(id); ok {
		return n.(*atomic.Int64).Load()
	}
	return 0
}

func (m *FetchMeter) add(id wire.PartitionID, bytes int64) {
	all := m.bytes.Load()
	if all == nil {
		return
	}
	n, ok := all.Load(id)
	if !ok {
		n, _ = all.LoadOrStore(id, new(atomic.Int64))
	}
	n.(*atomic.Int64).Add(bytes)
}
