package fault

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/teralog/teralog/wire"
)

// A DevHost is the Host of a child process of `teralog dev`. Its value is the cluster's
// directory, where a file asks the parent to restart a broker.
type DevHost string

// Kill implements Host.
func (DevHost) Kill() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		self.Kill()
	}
}

// Restart implements Host.
func (h DevHost) Restart(node wire.NodeID) error {
	return os.WriteFile(h.restartFile(node), nil, 0o644)
}

// TakeRestart reports whether Restart was called for a node since the last call.
func (h DevHost) TakeRestart(node wire.NodeID) bool { return os.Remove(h.restartFile(node)) == nil }

func (h DevHost) restartFile(node wire.NodeID) string {
	return filepath.Join(string(h), fmt.Sprintf("node-%d", node), "restart")
}
