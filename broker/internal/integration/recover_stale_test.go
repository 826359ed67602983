package integration

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// These tests recover from a broker that has missed changes of the metadata.

func (r clusterRig) createEverywhere(name string, settings ...string) wire.TopicID {
	spec := client.TopicSpec{Name: name, Partitions: 1, Replication: int16(len(r.Addrs()))}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		spec.Settings = append(spec.Settings, wire.Setting{Key: key, Value: value})
	}
	id, err := r.client.CreateTopic(r.t.Context(), spec)
	r.ok(err)
	return id
}

// fallBehind ends a broker once it has everything so far.
func (r clusterRig) fallBehind(n int) {
	time.Sleep(time.Second)
	r.Kill(n)
}

// continueFrom ends all brokers, and recovers and starts one of them.
func (r clusterRig) continueFrom(n int, lost string) {
	r.t.Helper()
	r.killAll()
	r.recover(n, "now the only voter", "--yes", "--lost", lost)
	r.Restart(n)
}

func (r clusterRig) rejoin(n int) {
	r.t.Helper()
	r.startFails(n, broker.ErrRejoin)
	r.Restart(n)
}

func (r clusterRig) addPartition(via int, topic string) {
	r.t.Helper()
	r.ok(r.Call(via, &wire.AlterTopicRequest{Action: wire.TopicAddPartitions, Name: topic, Partitions: 2}, new(wire.AlterTopicResponse)))
}

func TestRecoverFromStaleMetadataDeletesNothing(t *testing.T) {
	withCluster(t, 5, func(r clusterRig) {
		moved := r.create("moved", 1, 1)
		r.place(5, moved, 1)
		r.createEverywhere("a")
		r.createEverywhere("grown")
		r.fallBehind(5)
		r.write("a", 0, 5)
		r.place(4, moved, 4)
		r.write("moved", 0, 5)
		r.addPartition(4, "grown")
		r.createEverywhere("unknown")
		r.write("unknown", 0, 5)
		r.continueFrom(5, "1,2,3")
		r.addPartition(5, "grown")
		for n := 1; n <= 2; n++ { // node 4 misses a whole generation
			r.Wipe(n)
			r.rejoin(n)
		}
		r.Await("three voters", func() bool { return len(r.Broker(5).Quorum().Members.Voters) == 3 })
		r.continueFrom(5, "1,2")
		r.rejoin(4)
		r.expect("a", 5) // from node 4
		r.Await("the new partition is replicated", func() bool { return r.Broker(5).Image().Topic("grown").States[1].InSync(4) })
		if orphans, err := r.Disk(4).ReadDir("data/orphans"); len(orphans) != 3 {
			r.t.Fatalf("orphans %v: %v", orphans, err)
		}

		// As on a disk that was absent at the first start.
		id, folder := wire.PartitionID{Topic: moved}, "data/topics/moved/partition-0000"
		r.Stop(4)
		r.Disk(4).Mkdir("data/topics/moved") // it may exist
		r.ok(r.Disk(4).Rename(fmt.Sprint("data/orphans/moved.", id), folder))
		r.Restart(4)

		// The manual's steps for serving an orphan again.
		r.ok(r.Call(4, &wire.AlterClusterRequest{Action: wire.ClusterMove, Moves: []wire.PartitionMove{{ID: id, Replicas: []wire.NodeID{4}}}}, new(wire.AlterClusterResponse)))
		r.Await("an empty replica", func() bool { return r.Broker(4).Set().Replica(id) != nil })
		r.Stop(4)
		r.ok(r.Disk(4).RemoveAll(folder))
		r.ok(r.Disk(4).Rename(fmt.Sprint("data/orphans/moved.", id), folder))
		r.Restart(4)
		r.ok(r.Call(4, &wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: id}, new(wire.AlterClusterResponse)))
		r.write("moved", 5, 6)
		r.expect("moved", 6)
	})
}

// The partition gets a leader from an outdated copy, so the disk has the only copy of the later records.
func TestRecoverKeepsTheFoldersOfAnAbsentDisk(t *testing.T) {
	dirs := []string{"data", "more"}
	withCluster(t, 4, func(r clusterRig) {
		id := wire.PartitionID{Topic: r.create("a", 1, 2)}
		r.place(3, id.Topic, 1, 3)
		r.fallBehind(3)
		r.place(4, id.Topic, 4)
		r.ok(r.client.MovePartitions(r.t.Context(), []wire.PartitionMove{{ID: id, Dir: r.Broker(4).Image().Broker(4).Dirs[1].ID}}, false))
		r.Await("it is on the second disk", func() bool { p := r.Broker(4).Set().Replica(id); return p != nil && p.Dir().Path() == "more" })
		r.write("a", 0, 5)
		r.continueFrom(3, "1,2")
		dirs = dirs[:1]
		r.rejoin(4)
		r.awaitISR(3, "a", 1)
		r.Stop(4)
		dirs = dirs[:2]
		r.Restart(4)
		if orphans, err := r.Disk(4).ReadDir("more/orphans"); len(orphans) != 1 {
			r.t.Fatalf("orphans %v: %v", orphans, err)
		}
	}, func(c *broker.Config, _ *broker.Env) {
		if c.Node == 4 {
			c.DataDirs = dirs
		}
	})
}

// The new records reach past the reader's offset, and the transaction lacks its second record.
func TestRecoverTellsRunningClientsOfTheLoss(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		ctx := r.t.Context()
		r.createEverywhere("a")
		r.createEverywhere("b")
		r.write("a", 0, 3)
		tx, err := r.client.NewTxnProducer(ctx, "tx", client.TxnOptions{})
		r.ok(err)
		r.ok(tx.Begin())
		produce := func() {
			_, err := tx.Produce(ctx, client.Record{Topic: "b"})
			r.ok(err)
		}
		produce()
		r.fallBehind(3)
		produce()
		r.write("a", 3, 6)
		x, err := r.client.NewConsumer(client.ConsumerOptions{})
		r.ok(err)
		defer x.Close()
		r.ok(x.AssignTopic(ctx, "a", client.Range{From: client.Start()}))
		for read := 0; read < 6; {
			messages, err := x.Poll(ctx)
			r.ok(err)
			read += len(messages)
		}
		r.continueFrom(3, "1,2")
		r.write("a", 3, 10)
		if _, err := x.Poll(ctx); !errors.Is(err, wire.CodeTruncated) {
			r.t.Fatalf("the reader got %v", err)
		}
		if err := tx.Commit(ctx); !errors.Is(err, wire.CodeFencedProducer) {
			r.t.Fatalf("the commit got %v", err)
		}
	})
}

func TestRecoverKeepsTheTrash(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		id := r.createEverywhere("a", "trash.period=1m")
		r.write("a", 0, 3)
		r.ok(r.client.DeleteTopic(r.t.Context(), id))
		r.fallBehind(3)
		r.ok(r.client.UndeleteTopic(r.t.Context(), "a"))
		r.killAll()
		time.Sleep(time.Minute)
		r.continueFrom(3, "1,2")
		time.Sleep(time.Second)
		r.ok(r.client.UndeleteTopic(r.t.Context(), "a"))
		r.expect("a", 3)
	})
}

// With the same epoch, a reader of the first partition 1 would go on in the second.
func TestRecoverRepeatsNoEpochOfAnAddedPartition(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.createEverywhere("a")
		r.fallBehind(3)
		r.addPartition(1, "a")
		before := r.Broker(1).Image().Topic("a").States[1].LeaderEpoch
		r.continueFrom(3, "1,2")
		r.addPartition(3, "a")
		if after := r.Broker(3).Image().Topic("a").States[1].LeaderEpoch; after <= before {
			r.t.Fatalf("epoch %d follows %d", after, before)
		}
	})
}

// withStaleTier uploads ten records, of which the last broker knows five, and ends all brokers.
func withStaleTier(t *testing.T, nodes int, f func(clusterRig, *vfs.MemFS)) {
	store := vfs.NewMemFS(1)
	withCluster(t, nodes, func(r clusterRig) {
		r.createEverywhere("a", "tier=on", "local.retention.age=1s")
		r.upload(0, 5)
		r.fallBehind(nodes)
		r.upload(5, 10)
		r.killAll()
		f(r, store)
	}, func(c *broker.Config, e *broker.Env) { c.TierURL, e.TierFS = "file:///tier", store })
}

func (r clusterRig) upload(from, to int) {
	r.t.Helper()
	r.write("a", from, to)
	r.Await("the records are in the store", func() bool {
		ranges, err := r.client.DescribeTier(r.t.Context(), "a")
		time.Sleep(time.Second) // for the head and the local trim
		return err == nil && ranges[0].End == wire.Offset(to)
	})
}

func TestRecoverResumesTiering(t *testing.T) {
	withStaleTier(t, 5, func(r clusterRig, _ *vfs.MemFS) {
		r.continueFrom(5, "1,2,3")
		r.rejoin(4)
		r.expect("a", 10)
		r.upload(10, 15)
		r.expect("a", 15)
	})
}

func TestRecoverWaitsForTheStore(t *testing.T) {
	for _, unsafe := range []bool{false, true} {
		withStaleTier(t, 3, func(r clusterRig, store *vfs.MemFS) {
			store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
			r.continueFrom(3, "1,2")
			r.awaitFinding(3, "offline until the object store")
			want := 10
			if unsafe {
				id := wire.PartitionID{Topic: r.Broker(3).Image().Topic("a").ID}
				r.ok(r.Call(3, &wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: id}, new(wire.AlterClusterResponse)))
				want = 5
				r.awaitISR(3, "a", 1)
			}
			store.BeforeOp(nil)
			time.Sleep(10 * time.Second)
			r.write("a", want, want+1)
			r.expect("a", want+1)
		})
	}
}

// After the unclean election, the local log and the store have different records from offset 5 on.
func TestSecondRecoveryKeepsALogThatLeftTheStore(t *testing.T) {
	testenv.Medium(t)
	for _, name := range []string{"read in between", "unreachable in between", "expired"} {
		t.Run(name, func(t *testing.T) {
			withStaleTier(t, 3, func(r clusterRig, store *vfs.MemFS) {
				if name == "expired" {
					r.Restart(1, 2)
					_, err := r.client.Trim(r.t.Context(), "a", 0, 10)
					r.ok(err)
					time.Sleep(5 * time.Second)
					r.killAll()
				}
				store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
				r.continueFrom(3, "1,2")
				id := wire.PartitionID{Topic: r.Broker(3).Image().Topic("a").ID}
				r.ok(r.Call(3, &wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: id}, new(wire.AlterClusterResponse)))
				if name != "unreachable in between" {
					store.BeforeOp(nil)
				}
				for n := 1; n <= 2; n++ {
					r.Wipe(n)
					r.rejoin(n)
				}
				r.Await("three voters", func() bool { return len(r.Broker(3).Quorum().Members.Voters) == 3 })
				time.Sleep(10 * time.Second)
				r.write("a", 5, 15)
				r.killAll()
				store.BeforeOp(nil)
				r.continueFrom(3, "1,2")
				r.write("a", 15, 16)
				time.Sleep(10 * time.Second)
				v := r.Broker(3).Set().Replica(id).View()
				if start := tier.Start(r.Broker(3).Image(), id, v.Start); start > 5 || v.End != 16 {
					r.t.Fatalf("the log spans offsets %d to %d", start, v.End)
				}
				if name != "expired" {
					r.expect("a", 16)
				}
			})
		})
	}
}

// No leader was elected between the two recoveries, so the store still counts.
func TestSecondRecoveryContinuesFromTheStore(t *testing.T) {
	withStaleTier(t, 3, func(r clusterRig, store *vfs.MemFS) {
		store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
		r.continueFrom(3, "1,2")
		for n := 1; n <= 2; n++ {
			r.Wipe(n)
			r.rejoin(n)
		}
		r.Await("three voters", func() bool { return len(r.Broker(3).Quorum().Members.Voters) == 3 })
		r.killAll()
		store.BeforeOp(nil)
		r.continueFrom(3, "1,2")
		r.write("a", 10, 11)
		r.expect("a", 11)
	})
}

func TestOldMajorityLeavesTheStoreAlone(t *testing.T) {
	withStaleTier(t, 3, func(r clusterRig, store *vfs.MemFS) {
		r.continueFrom(3, "1,2")
		time.Sleep(3 * time.Second)
		r.Stop(3)
		store.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite || op.Kind == vfs.OpRemove {
				r.t.Errorf("the old quorum did %+v", op)
				return errors.ErrUnsupported
			}
			return nil
		})
		r.Restart(1, 2)
		r.write("a", 10, 15)
		time.Sleep(4 * time.Second)
	})
}
