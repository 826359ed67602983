package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func recoverOn(disk vfs.FS, args ...string) (string, error) {
	return recoverVia(nil, disk, args...)
}

func recoverVia(net wire.Dialer, disk vfs.FS, args ...string) (string, error) {
	var out strings.Builder
	env := broker.Env{FS: disk, Dial: net, Now: mem.NewClock().Now, NewID: func() (id wire.UUID) {
		rand.Read(id[:])
		return id
	}}
	err := broker.RecoverIn(context.Background(), append(args, "--data-dir", "data"), env, &out)
	return fmt.Sprint(&out, err), err
}

func (r clusterRig) recover(n int, want string, args ...string) {
	r.t.Helper()
	if out, _ := recoverOn(r.Disk(n), args...); !strings.Contains(out, want) {
		r.t.Fatalf("%q: want %q in\n%s", args, want, out)
	}
}

func (r clusterRig) startFails(n int, want error) {
	r.t.Helper()
	if err := r.TryRestart(n); !errors.Is(err, want) {
		r.t.Fatalf("error %v, want %v", err, want)
	}
}

func (r clusterRig) killAll() {
	for i := range r.Addrs() {
		if r.Broker(i+1) != nil {
			r.Kill(i + 1)
		}
	}
}

func (r clusterRig) place(via int, topic wire.TopicID, nodes ...wire.NodeID) {
	r.t.Helper()
	id := wire.PartitionID{Topic: topic}
	r.ok(r.Call(via, &wire.AlterClusterRequest{Action: wire.ClusterMove, Moves: []wire.PartitionMove{{ID: id, Replicas: nodes}}}, new(wire.AlterClusterResponse)))
	r.Await("the move ends", func() bool { return slices.Equal(r.Broker(via).Image().Partition(id).Replicas, nodes) })
}

func (r clusterRig) awaitSuperseded(n int) {
	r.t.Helper()
	r.Await("the broker is refused", func() bool {
		_, err := r.Disk(n).Stat("data/superseded")
		return err == nil
	})
}

func TestRecoverPlansAndRefusals(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.create("a", 1, 3)
		r.place(3, r.create("gone", 1, 1), 1)
		r.createEverywhere("strict", "min.insync.replicas=2")
		r.write("a", 0, 5)
		r.recover(3, "stop the broker first", "--yes")
		r.killAll()
		r.Disk(3).AfterOp(func(op vfs.Op) {
			if op.Changes() && op.Kind != vfs.OpOpen && op.Name != "data/lock" {
				r.t.Errorf("a refusal or a dry run did %+v", op)
			}
		})
		r.recover(3, "add --yes")
		r.recover(3, "needs no recovery", "--yes", "--lost", "1")
		r.recover(3, "not another member", "--yes", "--lost", "1,3")
		r.recover(3, `"partitions_without_replica":["gone/0"],"topics_min_isr_lowered":["a"],"topics_blocked":["strict"]`, "--dry-run", "-o", "json")
		r.Disk(3).AfterOp(nil)
		r.recover(3, "now the only voter", "--yes")
		r.recover(3, "only voter already", "--yes")
		r.Restart(3)
		r.write("a", 5, 10)
		r.expect("a", 10)
		r.create("new", 1, 0)
		r.write("new", 0, 1)

		r.Wipe(1)
		r.rejoin(1)
		if r.awaitISR(3, "strict", 2); r.state(3, "gone").Leader != wire.NoNode {
			r.t.Fatal("an empty replica was elected")
		}
	})
}

func TestOldMajorityStopsOnContact(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.killAll()
		r.recover(3, "now the only voter", "--yes")
		r.Restart(1, 2) // nothing can tell them yet
		r.create("theirs", 1, 2)
		r.Restart(3)
		r.awaitSuperseded(1)
		r.awaitSuperseded(2)
		if r.Broker(3).Image().Topic("theirs") != nil {
			r.t.Fatal("metadata passed between the generations")
		}
		r.killAll()
		r.startFails(1, recovery.ErrSuperseded)
		r.recover(2, "belongs to the old quorum", "--yes")
	})
}

func TestLaterRecoveryWins(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.killAll()
		for _, n := range []int{3, 2} {
			time.Sleep(time.Second)
			r.recover(n, "now the only voter", "--yes")
			r.Restart(n)
		}
		r.awaitSuperseded(3)
		r.Kill(3)
		r.create("a", 1, 1)
	})
}

func TestRecoverSurvivesACrashAtEveryStep(t *testing.T) {
	testenv.Long(t)
	withCluster(t, 3, func(r clusterRig) {
		r.create("a", 1, 3)
		r.write("a", 0, 3)
		r.Kill(1)
		r.Kill(2)
		r.Stop(3)
		disks := []*vfs.MemFS{r.Disk(3)}
		crashing := r.Disk(3).Clone()
		crashing.AfterOp(func(op vfs.Op) {
			if op.Changes() && op.Kind != vfs.OpOpen {
				disks = append(disks, crashing.Clone())
				for _, disk := range crashing.Crashes(4) {
					disks = append(disks, disk)
				}
			}
		})
		_, err := recoverOn(crashing, "--yes")
		r.ok(err)
		interrupted := 0
		for i, disk := range disks {
			_, absent := disk.Stat("data/generation")
			if out, _ := recoverOn(disk, "--dry-run"); absent != nil && strings.Contains(out, "already") {
				r.t.Fatalf("crash %d: the new log is in the old generation", i)
			} else if absent == nil && !strings.Contains(out, "already") {
				if _, err := startSurvivor(disk); err == nil || !strings.Contains(err.Error(), "run it again") {
					r.t.Fatalf("crash %d: %v", i, err)
				}
				interrupted++
			}
			_, err := recoverOn(disk, "--yes")
			r.ok(err)
			b, err := startSurvivor(disk)
			r.ok(err)
			r.Await("an election", func() bool {
				for b.Turn() {
				}
				return b.Image().Topic("a").States[0].Leader != wire.NoNode
			})
			if p := b.Image().Topic("a").States[0]; p.Leader != 3 || p.LossOffset != 3 {
				r.t.Fatalf("crash %d: %+v", i, p)
			}
		}
		if t.Log(len(disks), "crashes"); interrupted == 0 {
			r.t.Fatal("none fell between the two steps")
		}
	})
}

func startSurvivor(disk vfs.FS) (*broker.Broker, error) {
	return inproc.OpenManual(disk, func(c *broker.Config, env *broker.Env) {
		c.Node, c.Reserve, c.Listen, c.PeerListen = 3, 0, testcluster.Addr(3), testcluster.PeerAddr(3)
		c.Auth = "none"
		env.Connect = func(_ string, done func(broker.PeerConn, error)) { done(nil, errors.New("connection refused")) }
	})
}

func TestOnlyVoterRestartsBesideAnObserver(t *testing.T) {
	withCluster(t, 1, func(r clusterRig) {
		r.Join()
		r.Stop(1)
		r.Restart(1)
	})
}

// The second recovery would end the cluster that the first one has brought back.
func TestRecoverRefusesBesideARunningSurvivor(t *testing.T) {
	withCluster(t, 5, func(r clusterRig) {
		time.Sleep(time.Second)
		r.continueFrom(5, "1,2,3")
		if out, _ := recoverVia(r.Net, r.Disk(4), "--yes", "--lost", "1,2,3"); !strings.Contains(out, "node 5 accepts connections") {
			r.t.Fatal(out)
		}
	})
}

func TestRecoverDoesNotGuessWhichVotersSurvive(t *testing.T) {
	withCluster(t, 5, func(r clusterRig) {
		r.killAll()
		r.recover(5, "Nothing was changed", "--dry-run")
		r.recover(5, "with --lost", "--yes")
	})
}

func TestRecoverKeepsAnUncommittedEntry(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		n := int(r.Broker(1).Quorum().Leader.ID)
		r.Isolate(n)
		ctx, cancel := context.WithTimeout(r.t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := connectTo(r.t, r.Cluster, testcluster.Addr(n)).client.CreateTopic(ctx, client.TopicSpec{Name: "a", Partitions: 1}); err == nil {
			r.t.Fatal("it was committed")
		}
		r.continueFrom(n, fmt.Sprintf("%d,%d", n%3+1, (n+1)%3+1))
		r.write("a", 0, 1)
	})
}

func TestRecoverFromDamagedMetadata(t *testing.T) {
	withCluster(t, 5, func(r clusterRig) {
		r.createEverywhere("a")
		r.write("a", 0, 3)
		const file = "data/metadata/00000000000000000000.log"
		r.createEverywhere("damaged")
		r.createEverywhere("later")
		r.Stop(5)
		r.killAll()
		f, err := r.Disk(5).Open(file, vfs.Read)
		r.ok(err)
		content, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
		r.ok(errors.Join(err, f.Close()))
		r.ok(r.Disk(5).FlipBit(file, int64(bytes.Index(content, []byte("damaged"))), 0))
		r.recover(5, "needs no recovery", "--yes", "--lost", "1")
		r.recover(5, "entries are damaged", "--dry-run", "--lost", "1,2")
		r.continueFrom(5, "1,2,3,4")
		r.Stop(5)
		r.Restart(5)
		r.expect("a", 3)
		if orphans, err := r.Disk(5).ReadDir("data/orphans"); len(orphans) != 2 {
			r.t.Fatalf("orphans %v: %v", orphans, err)
		}
	})
}

func TestRecoverKeepsLoginsAndTheAuditChain(t *testing.T) {
	withLogins(t, 3, func(_ context.Context, s *secured) {
		s.allow(wire.OpWrite)
		time.Sleep(time.Second)
		clusterRig{Cluster: s.Cluster, t: s.t}.continueFrom(3, "1,2")
		s.want(nil, s.produce(s.alice, 1))
		s.want(wire.CodeUnauthenticated, s.Call(3, &wire.MetadataRequest{}, &wire.MetadataResponse{}))
		time.Sleep(time.Second)
		if trail := s.trail(); len(trail["cluster.recover "]) != 1 {
			s.t.Fatal(trail)
		}
	})
}
