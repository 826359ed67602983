package integration

import (
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func withStore(t *testing.T, nodes int, f func(clusterRig, *vfs.MemFS)) {
	store := vfs.NewMemFS(1)
	tiered := func(c *broker.Config, e *broker.Env) { c.TierURL, e.TierFS = "file:///tier", store }
	withCluster(t, nodes, func(r clusterRig) { f(r, store) }, tiered)
}

// quarantined returns the offsets of the batches in a broker's quarantine.
func (r clusterRig) quarantined(n int) (offsets []wire.Offset) {
	folders, err := r.Disk(n).ReadDir("data/quarantine")
	r.ok(err)
	for _, folder := range folders {
		dir := path.Join("data/quarantine", folder.Name)
		files, _ := r.Disk(n).ReadDir(dir) // a torn tail is a plain file
		for _, e := range files {
			if path.Ext(e.Name) != ".log" || e.Size == 0 {
				continue
			}
			f, err := r.Disk(n).Open(path.Join(dir, e.Name), vfs.Read)
			r.ok(err)
			data := make([]byte, e.Size)
			_, err = f.ReadAt(data, 0)
			r.ok(err)
			r.ok(f.Close())
			for b, err := range wire.Batches(data) {
				r.ok(err)
				offsets = append(offsets, b.BaseOffset())
			}
		}
	}
	return offsets
}

func TestOldVotersCannotDeleteTieredRecords(t *testing.T) {
	withStaleTier(t, 3, func(r clusterRig, _ *vfs.MemFS) {
		r.continueFrom(3, "1,2")
		r.expect("a", 10)
		if got := r.quarantined(3); got != nil {
			r.t.Errorf("quarantined %v, want none: the store has them", got)
		}
		r.Stop(3)
		r.Restart(1, 2)
		r.ok(r.client.DeleteTopic(r.t.Context(), r.Broker(1).Image().Topic("a").ID))
		time.Sleep(3 * time.Second)
		r.killAll()
		r.Restart(3)
		connectTo(r.t, r.Cluster, r.Addrs()[2]).expect("a", 10)
	})
}

func TestRecoverKeepsWritesAfterDirectoriesWerePutBack(t *testing.T) {
	for _, name := range []string{"store unreachable", "store expired"} {
		t.Run(name, func(t *testing.T) {
			withStore(t, 3, func(r clusterRig, store *vfs.MemFS) {
				id := wire.PartitionID{Topic: r.createEverywhere("a", "tier=on", "local.retention.age=1s")}
				r.upload(0, 5)
				putBack := r.Backup()
				r.upload(5, 10)
				if name == "store expired" {
					_, err := r.client.Trim(r.t.Context(), "a", 0, 10)
					r.ok(err)
					time.Sleep(3 * time.Second)
				}
				store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
				putBack()
				r.write("a", 5, 8)
				r.killAll()
				store.BeforeOp(nil)
				r.continueFrom(3, "1,2")
				r.write("a", 8, 9)
				if got := r.Broker(3).Set().Replica(id).View().End; got != 9 {
					r.t.Fatalf("the log ends at %d, want 9", got)
				}
				if time.Sleep(time.Second); name != "store expired" {
					r.expect("a", 9)
				}
			})
		})
	}
}

func TestRecoverLearnsOfTieringFromTheStore(t *testing.T) {
	withStore(t, 3, func(r clusterRig, _ *vfs.MemFS) {
		ctx := r.t.Context()
		r.createEverywhere("a", "retention.age=1h")
		r.createEverywhere("plain")
		r.write("a", 0, 5)
		r.fallBehind(3)
		r.ok(r.client.AlterTopic(ctx, "a", client.TopicChange{Set: []wire.Setting{
			{Key: "tier", Value: "on"}, {Key: "local.retention.age", Value: "1s"}, {Key: "retention.age", Value: "9h"},
		}}))
		r.upload(5, 10)
		r.continueFrom(3, "1,2")
		r.expect("a", 10)
		r.upload(10, 15)
		r.write("plain", 0, 1)
		if got := r.Broker(3).Image().Topic("a").Config.RetentionAge; got != 9*time.Hour {
			r.t.Errorf("retention.age is %v, want 9h", got)
		}
	})
}

func TestRecoverLearnsOfPartitionsFromTheStore(t *testing.T) {
	withStore(t, 3, func(r clusterRig, _ *vfs.MemFS) {
		r.createEverywhere("a", "tier=on", "local.retention.age=1s")
		r.fallBehind(3)
		r.addPartition(1, "a")
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		_, err = p.Produce(r.t.Context(), client.Record{Topic: "a", Pinned: true, Partition: 1, Value: []byte("0")})
		r.ok(err)
		time.Sleep(4 * time.Second)
		r.continueFrom(3, "1,2")
		r.awaitISR(3, "a", 1)
		connectTo(r.t, r.Cluster, r.Addrs()[2]).expect("a", 1)
	})
}

// Broker 4 has the only copy of offsets 2 and 3 when an unclean election gives them up.
func TestRecordsThatAnElectionLostAreKept(t *testing.T) {
	testenv.Medium(t)
	for _, name := range []string{"it follows again", "its disk is full at first", "its replica was moved"} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 4, func(r clusterRig) {
				id := wire.PartitionID{Topic: r.create("a", 1, 2)}
				r.place(1, id.Topic, 4, 3)
				r.write("a", 0, 2)
				r.Stop(3)
				r.write("a", 2, 4)
				r.Kill(4)
				r.Restart(3)
				r.Await("an unclean election", func() bool {
					req := &wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: id}
					return r.Call(1, req, new(wire.AlterClusterResponse)) == nil
				})
				r.write("a", 2, 3)
				want := []wire.Offset{2, 3}
				if name == "its replica was moved" {
					r.place(1, id.Topic, 3)
					want = []wire.Offset{0, 1, 2, 3}
				}
				if name == "its disk is full at first" {
					r.Disk(4).BeforeOp(func(op vfs.Op) error {
						if op.Kind == vfs.OpWrite && strings.Contains(op.Name, "quarantine") {
							return syscall.ENOSPC
						}
						return nil
					})
				}
				r.Restart(4)
				time.Sleep(time.Second)
				r.Disk(4).BeforeOp(nil)
				time.Sleep(2 * time.Second)
				if got := r.quarantined(4); !slices.Equal(got, want) {
					r.t.Fatalf("quarantined %v, want %v", got, want)
				}
			})
		})
	}
}

// The leader's log no longer reaches back to the loss, so broker 4 is told to restart its log, not to truncate it.
func TestLostRecordsBelowTheLeadersStartAreKept(t *testing.T) {
	withStore(t, 4, func(r clusterRig, _ *vfs.MemFS) {
		id := wire.PartitionID{Topic: r.create("a", 1, 2)}
		r.place(1, id.Topic, 4, 3)
		r.write("a", 0, 2)
		r.Stop(3)
		r.write("a", 2, 4)
		r.Kill(4)
		r.Restart(3)
		r.Await("an unclean election", func() bool {
			req := &wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: id}
			return r.Call(1, req, new(wire.AlterClusterResponse)) == nil
		})
		r.ok(r.client.AlterTopic(r.t.Context(), "a", client.TopicChange{Set: []wire.Setting{
			{Key: "tier", Value: "on"}, {Key: "local.retention.age", Value: "1s"},
		}}))
		r.upload(2, 6)
		r.Stop(3)
		r.Restart(3) // it forgets the epochs before its start
		r.upload(6, 7)
		r.Restart(4)
		time.Sleep(3 * time.Second)
		if got, want := r.quarantined(4), []wire.Offset{0, 1, 2, 3}; !slices.Equal(got, want) {
			r.t.Fatalf("quarantined %v, want %v", got, want)
		}
	})
}

// The partition that the survivor missed cannot be added, since no broker of its pool runs.
func TestRecoverServesOtherTopicsWhileOneCannotCatchUp(t *testing.T) {
	store := vfs.NewMemFS(1)
	withCluster(t, 3, func(r clusterRig) {
		_, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{Name: "a", Partitions: 1, Replication: 1,
			Settings: []wire.Setting{{Key: "tier", Value: "on"}, {Key: "pool", Value: "p"}}})
		r.ok(err)
		r.create("plain", 1, 2)
		r.write("plain", 0, 1)
		r.fallBehind(3)
		r.addPartition(1, "a")
		time.Sleep(2 * time.Second)
		r.continueFrom(3, "1,2")
		r.awaitISR(3, "plain", 1)
	}, func(c *broker.Config, e *broker.Env) {
		c.TierURL, e.TierFS = "file:///tier", store
		if c.Node == 1 {
			c.Pool = "p"
		}
	})
}
