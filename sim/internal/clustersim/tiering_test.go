package clustersim

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// The successor has nothing more to upload, so it never sweeps again.
func TestDeposedLeaderDeletesItsLateUploads(t *testing.T) {
	w, down := &tiering{objectStore: &objectStore{store: vfs.NewMemFS(1)}}, false
	w.store.BeforeOp(func(vfs.Op) error {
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

func TestFetchGetsDamagedRecordsFromTheStore(t *testing.T) {
	f := func(segmentAge string, want wire.Code) {
		t.Helper()
		store := vfs.NewMemFS(1)
		quiet(t, []string{"tier=on", "segment.age=" + segmentAge, "min.insync.replicas=1"}, func(s scenario) {
			n := s.node(1)
			s.move(n.id) // so that no replica can repair it
			for number := range uint32(2) {
				s.write(1+number, wire.AcksAll)
				s.pass(4 * time.Second)
			}
			flipBit := func() {
				n.crash(false)
				s.faults.corrupt(n, spot{id: s.producer.id, file: dataDir + "/topics/t/partition-0000/00000000000000000000.log", off: wire.HeaderSize, size: 1})
				n.start()
				s.pass(5 * time.Second)
			}
			flipBit()
			defer flipBit() // the final checks read the local log
			s.within(0, "the damaged segment is local", func() bool { return n.view(s.producer.id).Log.Start() == 0 })
			at := wire.FetchPartition{Topic: s.producer.id.Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
			req, resp := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at}}, new(wire.FetchResponse)
			for i := range 2 { // the first finds the damage, and may bring nothing
				s.await("a fetch", func(done func()) {
					s.newClient().call(n.id, req, resp, func(err error) {
						done()
						if err != nil || resp.Partitions[0].Code != want || want == wire.CodeOK && i > 0 && len(s.logs.splitBatches(resp.Partitions[0].Data)) == 0 {
							s.Violate("got %v and %+v, want %v", err, resp.Partitions, want)
						}
					})
				})
			}
		}, func(config *broker.Config, env *broker.Env) { config.TierURL, env.TierFS = "file://"+tierDir, store })
	}

	f("1s", wire.CodeOK)
	f("1h", wire.CodeCorrupt) // it is not uploaded yet
}
