package clustersim

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// The successor has nothing more to upload, so it never sweeps again.
func TestDeposedLeaderDeletesItsLateUploads(t *testing.T) {
	w, down := &tiering{objectStore: &objectStore{store: storage.NewMemFS(1)}}, false
	w.store.BeforeOp(func(storage.Op) error {
		if down {
			return syscall.EIO
		}
		return nil
	})
	manifests := func(n int) func() bool {
		return func() bool { return w.count(tierDir, ".manifest") == n }
	}
	quiet(t, tierSettings, func(s scenario) {
		down = true
		s.write(1, wire.AcksAll)
		s.pass(2 * time.Second)
		s.write(2, wire.AcksAll)
		s.leader().process.pause(time.Minute, false)
		s.faults.isolateFor(s.leader(), time.Minute+5*time.Second)
		down = false
		s.pass(time.Minute - time.Second)
		s.within(0, "the successor's upload", manifests(1))
		s.within(5*time.Second, "the deposed leader's upload", manifests(2))
		s.within(time.Minute, "its deletion", manifests(1))
	}, func(config *broker.Config, env *broker.Env) { config.TierURL, env.TierFS = "file://"+tierDir, w.store })
}
