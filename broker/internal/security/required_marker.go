package security

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

const (
	markerName = "logins-required"
	markerText = "This cluster requires logins. `teralog cluster logins off` removes this file.\n"
)

// HasLoginMarker reports whether the cluster required logins when a broker last ran on the
// metadata directory dir.
func HasLoginMarker(disk vfs.FS, dir string) bool {
	_, err := disk.Stat(path.Join(dir, markerName))
	return err == nil
}

// A loginMarker keeps a file in the metadata directory while the cluster requires logins.
// The metadata alone would not do: a broker that has lost its TLS settings too cannot get
// current metadata, and would wait for it with an open peer port.
type loginMarker struct {
	node *node.Node
	task *work.Task

	mu      sync.Mutex   // serializes update
	stored  atomic.Int64 // the version of the state that the file reflects
	failure atomic.Pointer[error]
}

func (m *loginMarker) changed(image *coord.Image) {
	if state, _ := image.Get(auth.RequiredTable, auth.RequiredKey); state.Version != m.stored.Load() {
		m.task.Wake()
	}
}

// update blocks on the disk. Metadata without a state leaves the file alone: only a recovery of
// the quorum loses the state, and that must not open the cluster.
func (m *loginMarker) update() {
	m.mu.Lock()
	defer m.mu.Unlock()
	state, known := m.node.Image().Get(auth.RequiredTable, auth.RequiredKey)
	if !known || state.Version == m.stored.Load() {
		return
	}
	if err := m.set(string(state.Value) == auth.LoginsOn); err != nil {
		m.failure.Store(&err)
		m.task.WakeAt(m.node.Now().Mono + recordRetry)
		return
	}
	m.failure.Store(nil)
	m.stored.Store(state.Version)
}

func (m *loginMarker) set(required bool) error {
	dir := m.node.Dirs().Metadata()
	disk, name := dir.FS(), path.Join(dir.Path(), markerName)
	if required {
		if HasLoginMarker(disk, dir.Path()) {
			return nil
		}
		return storage.ReplaceFile(disk, name, []byte(markerText))
	}
	if err := disk.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return disk.SyncDir(dir.Path())
}

// Health warns while the marker cannot be written or removed.
func (r *LoginRecorder) Health(report *health.Report) {
	if err := r.marker.failure.Load(); err != nil {
		report.Warning("logins_optional", fmt.Sprintf("cannot update the file %s: %v", markerName, *err), "")
	}
}
