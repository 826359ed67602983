package integration

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// eachOldSample runs f in a bubble for each frozen sample that needs the upgrade.
func eachOldSample(t *testing.T, f func(t *testing.T, level, nodes int)) {
	for _, s := range [][2]int{{1, 1}, {1, 3}, {2, 3}, {3, 3}, {4, 3}, {5, 3}} {
		t.Run(fmt.Sprintf("level %d on %d nodes", s[0], s[1]), func(t *testing.T) { f(t, s[0], s[1]) })
	}
}

// loadOriginal is loadSample for disks that do not count as copies, which are not trusted and wait for all voters.
func loadOriginal(t *testing.T, level, nodes int) clusterRig {
	r := loadSample(t, level, nodes)
	for n := 1; n <= nodes && level >= 3; n++ {
		r.ok(r.Disk(n).Remove("data/origin"))
		r.ok(r.Disk(n).SyncDir("data"))
	}
	return r
}

func withoutUpgradeData(c *broker.Config, _ *broker.Env) { c.UpgradeData = false }

func (r clusterRig) wantWaysForward(err error) {
	r.t.Helper()
	r.wantError(err, "--upgrade-data")
	r.wantError(err, "0.7.0")
	if status := exitcode.Of(err); status != exitcode.Config {
		r.t.Errorf("got the exit status %d, want %d", status, exitcode.Config)
	}
}

func TestOldDataIsNotTouchedWithoutTheFlag(t *testing.T) {
	eachOldSample(t, func(t *testing.T, level, nodes int) {
		synctest.Test(t, func(t *testing.T) {
			r := loadSample(t, level, nodes, withoutUpgradeData)
			for n := 1; n <= nodes; n++ {
				r.Disk(n).AfterOp(func(op vfs.Op) {
					if op.Changes() && op.Kind != vfs.OpOpen && op.Kind != vfs.OpLock {
						t.Errorf("node %d did %+v", n, op)
					}
				})
				r.wantWaysForward(r.TryRestart(n))
				r.recover(n, "with release 0.7.0", "--yes")
			}
		})
	})
}

// A crash is the disks of all nodes at one moment.
type crash struct {
	before vfs.Op
	disks  []*vfs.MemFS
}

// crashesOfUpgrade starts r. Before every stride-th sync or rename outside the replicas' folders,
// it keeps what a kill and what a power cut would have left.
func (r clusterRig) crashesOfUpgrade(stride int) (crashes []crash) {
	steps := 0
	var disks []*vfs.MemFS
	for n := range r.Addrs() {
		disks = append(disks, r.Disk(n+1))
	}
	var mu sync.Mutex // every operation passes it, so no disk gets ahead of another by an effect of its
	for _, disk := range disks {
		disk.BeforeOp(func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			isStep := op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpRename
			if !isStep || strings.Contains(op.Name, "/topics/") || strings.Contains(op.Name, "/internal/") {
				return nil
			}
			if steps++; steps%stride != 0 {
				return nil
			}
			killed, cut := crash{before: op}, crash{before: op}
			for _, d := range disks {
				killed.disks, cut.disks = append(killed.disks, d.Clone()), append(cut.disks, d.Crash(vfs.CrashAny))
			}
			crashes = append(crashes, killed, cut)
			return nil
		})
	}
	r.Restart()
	for _, disk := range disks {
		disk.BeforeOp(nil)
	}
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(crashes)
}

func TestUpgradeOfDataSurvivesAKillAtEachStep(t *testing.T) {
	eachOldSample(t, func(t *testing.T, level, nodes int) {
		synctest.Test(t, func(t *testing.T) {
			r := loadOriginal(t, level, nodes)
			stride := 1
			if testenv.Quick() {
				stride = 15 * nodes
			}
			crashes := r.crashesOfUpgrade(stride)
			if len(crashes) == 0 {
				t.Fatal("the upgrade took no steps")
			}
			for i := range crashes {
				t.Logf("crash %d of %d, before %s %s", i, len(crashes), crashes[i].before.Kind, crashes[i].before.Name)
				r.killAll()
				for n, disk := range crashes[i].disks {
					r.Reboot(n+1, disk)
				}
				r.Restart()
				r = connectTo(t, r.Cluster, r.Addrs()...)
				r.write("rolled", 1000, 1001)
				r.expectSample(feature.MinLevel, 1001)
				r.expectNoLoss("packed")
				if level > 1 {
					r.expectCoordinators()
				}
				r.client.Close()
			}
		})
	})
}

// One broker's directory is raised, and the cluster is not.
func TestInterruptedUpgradeStillNeedsTheFlag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		allowed := true
		r := loadSample(t, 5, 3, func(c *broker.Config, _ *broker.Env) { c.UpgradeData = allowed })
		for n := 1; n <= 3; n++ {
			r.wantError(r.TryRestart(n), "a majority")
		}
		r.recover(1, "with release 0.7.0", "--yes")
		allowed = false
		r.wantWaysForward(r.TryRestart())
		allowed = true
		r.Restart()
		r.killAll()
		allowed = false
		r.Restart()
		r.expectSample(feature.MinLevel, 1000)
	})
}

func TestBrokerThatMissedTheUpgradeOfData(t *testing.T) {
	eachOldSample(t, func(t *testing.T, level, nodes int) {
		if nodes == 1 {
			return
		}
		synctest.Test(t, func(t *testing.T) {
			r := loadOriginal(t, level, nodes)
			r.Restart(1, 2)
			r.create("new", 1, 2)
			r.Restart(3)
			r.expectSample(feature.MinLevel, 1000)
		})
	})
}

func (r clusterRig) expectNoLoss(topics ...string) {
	r.t.Helper()
	for _, name := range topics {
		for n, p := range r.Broker(1).Image().Topic(name).States {
			if p.LossEpoch != 0 {
				r.t.Errorf("%s/%d has a possible loss", name, n)
			}
		}
	}
}

// Level 1 registered no broker, and did not mark the replicas that were in sync mode.
func TestUpgradeOfDataReportsOnlyPossibleLosses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { openSample(t, 1, 1).expectNoLoss("packed", "rolled") })
	synctest.Test(t, func(t *testing.T) {
		r := loadSample(t, 1, 1)
		r.ok(r.Disk(1).Remove("data/clean")) // as after a power cut
		r.Restart()
		r.expectNoLoss("packed")
		if r.state(1, "rolled").LossEpoch == 0 {
			t.Error("the topic with flush=async reports no possible loss")
		}
	})
}

func TestUpgradeOfDataOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := loadSample(t, 1, 1)
		r.Disk(1).Fail(vfs.OpWrite+":identity", 0, syscall.ENOSPC)
		r.wantError(r.TryRestart(1), "no space left")
		r.Disk(1).Heal()
		r.Restart()
		r.expectSample(feature.MinLevel, 1000)
		r.expectNoLoss("packed", "rolled")
	})
}

func TestUpgradeOfDataNamesCompressedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &countedLog{text: `compression.type" topic=due`} // a killed broker may still write its last lines
		logger := slog.New(slog.NewTextHandler(log, nil))
		r := loadSample(t, 5, 3, func(_ *broker.Config, e *broker.Env) { e.Log = logger })
		r.Restart()
		r.killAll()
		if synctest.Wait(); log.lines.Load() == 0 {
			t.Errorf("the log lacks %q", log.text)
		}
	})
}

// unreachable is the handler of a broker that must get no request.
type unreachable struct{ t *testing.T }

func (u unreachable) ServeCall(c *rpc.Call) { u.t.Errorf("the old broker got %v", c.API) }

// 0.6.0 has the same feature level as 0.7.0, and is known by its greeting.
func TestPeersOfOldReleasesAreRefused(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		_, err := rpc.Dial(r.t.Context(), r.Net, testcluster.PeerAddr(1), rpc.DialOptions{Client: "node 3", Software: "teralog 0.6.0"})
		r.wantError(err, "--upgrade-data")

		hello := r.Broker(3).PeerHello()
		hello.Software = "teralog 0.6.0"
		r.Kill(3)
		old := &rpc.Server{
			Hello:   func() wire.HelloResponse { return hello },
			Handler: unreachable{r.t},
		}
		ln, err := r.Net.Listen(testcluster.PeerAddr(3))
		r.ok(err)
		go old.Serve(ln)
		defer old.Shutdown(r.t.Context())
		time.Sleep(3 * time.Second)
		h, err := connectTo(r.t, r.Cluster, testcluster.Addr(1)).client.Health(r.t.Context())
		r.ok(err)
		if !slices.ContainsFunc(h.Findings, func(f wire.Finding) bool { return f.Kind == "old_broker" }) {
			r.t.Errorf("got %+v, want old_broker", h.Findings)
		}
	})
}
