package client_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func tierOn(store vfs.FS) testcluster.Option {
	return func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = "file:///tier", store }
}

func newTierRig(t *testing.T, nodes int, settings ...string) (*logRig, *vfs.MemFS) {
	store := vfs.NewMemFS(1)
	r := newLogRig(t, nodes, tierOn(store))
	r.ok(r.create(append(settings, "tier=on", "local.retention.bytes=1")...))
	return r, store
}

// evicted waits until only the active segment is local.
func (r *logRig) evicted() wire.RemoteRange {
	r.t.Helper()
	r.Await("the sealed segments have left the leader", func() bool { s := r.state(); return s.Code == wire.CodeOK && s.Bytes <= 4096 })
	ranges, err := r.c.DescribeTier(r.t.Context(), "t")
	r.ok(err)
	return ranges[0]
}

func TestTierLifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 3)
		ctx := t.Context()
		r.fill(0, 10)
		tx, err := r.c.NewTxnProducer(ctx, "tx", client.TxnOptions{})
		r.ok(err)
		r.ok(tx.Begin())
		for range 5 {
			_, err = tx.Produce(ctx, numbered(0, 1000))
			r.ok(err)
		}
		r.ok(tx.Abort(ctx))
		r.Await("the marker is written", func() bool { return r.state().End == 16 })
		r.fill(10, 30)
		remote := r.evicted()

		r.Kill(3)
		r.Wipe(3)
		r.Restart(3)
		r.awaitISR(3)
		r.ok(r.c.TransferLeader(ctx, r.id, 3))
		if start := r.Broker(3).Set().Replica(r.id).View().Start; start != remote.End {
			t.Fatalf("the new replica starts at %d, the store ends at %d", start, remote.End)
		}
		r.want(client.Start(), 0, 30)
		r.want(client.AtTime(client.EventTime, 8), 7, 30)
		r.want(client.AtTime(client.AppendTime, 1), 0, 30)

		_, err = r.c.Trim(ctx, "t", 0, 4)
		r.ok(err)
		r.want(client.Start(), 4, 30)
		r.want(client.AtTime(client.EventTime, 1), 4, 30)
		_, err = r.c.Trim(ctx, "t", 0, 35)
		r.ok(err)
		r.Await("the trim reaches the store", func() bool { return filesWithSuffix(store, "/", ".log") == nil })
		r.fill(30, 40)
		r.evicted()
		r.want(client.Start(), 29, 40)

		r.ok(r.c.DeleteTopic(ctx, r.id.Topic))
		r.Await("the deletion reaches the store", func() bool { return filesWithSuffix(store, "/", "") == nil })
	})
}

func TestTierRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 1, "retention.bytes=10000", "retention.age=20s")
		for i := 0; i < 30; i += 3 {
			r.fill(i, i+3)
			r.evicted()
		}
		time.Sleep(3 * time.Second)
		r.want(client.Start(), 18, 30) // four segments of 3,320 bytes
		r.Await("everything expires", func() bool { return r.state().Start == 30 && filesWithSuffix(store, "/", ".log") == nil })
	})
}

func TestTierOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 1)
		r.fill(0, 10)
		r.evicted()
		back := make(chan struct{})
		store.BeforeOp(func(vfs.Op) error { <-back; return syscall.EIO })
		r.fill(10, 30)
		time.Sleep(3 * time.Second)
		r.want(client.At(9), 9, 30)

		at := func(offset wire.Offset) wire.FetchPartition {
			return wire.FetchPartition{Topic: r.id.Topic, Offset: offset, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}
		}
		req, resp := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at(0), at(29)}}, new(wire.FetchResponse)
		began := time.Now()
		if r.ok(r.Call(1, req, resp)); time.Since(began) > 10*time.Millisecond || resp.Partitions[0].Next != 0 || resp.Partitions[1].Next != 30 {
			t.Fatalf("a remote and a local position in one fetch: %+v", resp)
		}
		close(back)
		time.Sleep(100 * time.Millisecond)
		if r.ok(r.Call(1, req, resp)); resp.Partitions[0].Code != wire.CodeStorageError {
			t.Fatalf("a remote read during the outage: %v", resp.Partitions[0].Code)
		}
		store.BeforeOp(nil)
		r.evicted()
		r.want(client.Start(), 0, 30)
	})
}

// The store fails from each of an upload's operations on, and then the broker dies.
func TestTierInterruptedUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 1)
		n := 0
		for ops := 1; ops < 40; ops += 3 {
			store.StopAfter(ops)
			r.fill(n, n+3)
			n += 3
			time.Sleep(300 * time.Millisecond)
			r.Kill(1)
			r.Restart(1)
			store.Heal()
			r.evicted()
		}
		r.want(client.Start(), 0, n)
		r.Await("only the data, a manifest and a head remain", func() bool { return len(filesWithSuffix(store, "/", "")) == n/3-1+2 })
	})
}

// A leader finishes its upload after its successor has begun one.
func TestTierDeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 3)
		var uploads atomic.Int32
		resume := []chan struct{}{make(chan struct{}), make(chan struct{})}
		store.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpRead && strings.HasSuffix(op.Name, ".manifest") {
				<-resume[min(uploads.Add(1), 2)-1]
			}
			return nil
		})
		r.fill(0, 4)
		r.Await("the leader has uploaded", func() bool { return uploads.Load() == 1 })
		r.ok(r.c.TransferLeader(t.Context(), r.id, r.state().Leader%3+1))
		r.Await("its successor has uploaded", func() bool { return uploads.Load() == 2 })
		close(resume[0])
		time.Sleep(time.Second)
		if ranges, err := r.c.DescribeTier(t.Context(), "t"); err != nil || ranges[0].End != 0 {
			t.Errorf("the deposed leader committed %v, %v", ranges, err)
		}
		close(resume[1])
		r.evicted()
		r.want(client.Start(), 0, 4)
	})
}

func TestTierDamage(t *testing.T) {
	for name, c := range map[string]struct {
		harm     func(store *vfs.MemFS, objects []string) error
		from, to int
	}{
		"missing":        {func(s *vfs.MemFS, o []string) error { return s.Remove(o[1]) }, 3, 6},
		"bit flip":       {func(s *vfs.MemFS, o []string) error { return s.FlipBit(o[1], 1500, 0) }, 4, 5},
		"truncated":      {func(s *vfs.MemFS, o []string) error { return storage.ReplaceFile(s, o[1], []byte("TLB")) }, 3, 6},
		"another object": {func(s *vfs.MemFS, o []string) error { return s.Rename(o[0], o[1]) }, 3, 6},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, store := newTierRig(t, 1)
			for i := 0; i < 12; i += 3 {
				r.fill(i, i+3)
				r.evicted()
			}
			r.ok(c.harm(store, filesWithSuffix(store, "/", ".log")))
			keys, err := r.keys(client.At(3))
			if len(keys) != c.from-3 || wire.CodeOf(err) != wire.CodeCorrupt {
				t.Errorf("%s: read %v, %v", name, keys, err)
			}
			_, err = r.c.Offset(t.Context(), "t", 0, client.AtTime(client.EventTime, 5))
			if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("offsets %d to %d", c.from, c.to-1)) {
				t.Errorf("%s: look-up: %v", name, err)
			}
			r.want(client.At(wire.Offset(c.to)), c.to, 12)
		})
	}
}

func TestTierRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, store := newTierRig(t, 3)
		for i := 0; i < 12; i += 4 { // in several leader epochs
			old.fill(i, i+4)
			old.Kill(1)
			old.Restart(1)
		}
		end := int(old.evicted().End)
		time.Sleep(time.Second)
		for n := 1; n <= 3; n++ {
			old.Kill(n)
		}

		// The same peer addresses give the new cluster the id of the old one.
		r := newLogRig(t, 3, tierOn(store), func(_ *broker.Config, env *broker.Env) {
			env.NewID = func() (id wire.UUID) { rand.Read(id[:]); return id }
		})
		if _, _, err := r.c.RestoreTopic(t.Context(), "other", client.RestoreOptions{}); wire.CodeOf(err) != wire.CodeInvalidRequest {
			t.Fatalf("restoring an unknown topic: %v", err)
		}
		_, _, err := r.c.RestoreTopic(t.Context(), "t", client.RestoreOptions{})
		r.ok(err)
		r.fill(end, 30)
		r.evicted()
		r.Kill(int(r.state().Leader))
		r.want(client.Start(), 0, 30)
		r.want(client.At(20), 20, 30)
		if _, _, err := r.c.RestoreTopic(t.Context(), "t", client.RestoreOptions{}); wire.CodeOf(err) != wire.CodeTopicExists {
			t.Fatalf("restoring twice: %v", err)
		}
	})
}

// A broker that starts from a backup must not delete what the store got later.
func TestTierAfterBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		var backup atomic.Pointer[vfs.MemFS]
		r := newLogRig(t, 1, tierOn(store), func(_ *broker.Config, env *broker.Env) {
			if disk := backup.Load(); disk != nil {
				env.FS = disk
			}
		})
		r.ok(r.create("tier=on", "local.retention.bytes=1"))
		r.fill(0, 10)
		r.evicted()
		time.Sleep(3 * time.Second)
		backup.Store(r.Disk(1).Clone())
		r.fill(10, 20)
		time.Sleep(5 * time.Second)
		before := fmt.Sprint(filesWithSuffix(store, "/", ""))
		r.Kill(1)
		r.Restart(1)
		time.Sleep(5 * time.Second)
		r.want(client.Start(), 0, 10)
		if after := fmt.Sprint(filesWithSuffix(store, "/", "")); after != before {
			t.Fatalf("the store changed from %s to %s", before, after)
		}
	})
}

// A topic ten times the size of a broker's disk, with leaders killed while they
// have segments to upload.
func TestTierMinIO(t *testing.T) {
	const disk, record, records = 32 << 20, 512 << 10, 640
	endpoint := testenv.MinIO(t)
	t.Setenv("AWS_ACCESS_KEY_ID", testenv.MinIOUser)
	t.Setenv("AWS_SECRET_ACCESS_KEY", testenv.MinIOPassword)
	t.Setenv("AWS_SESSION_TOKEN", "")
	r := newLogRig(t, 3, func(c *broker.Config, env *broker.Env) {
		c.TierURL, c.TierEndpoint = "s3://"+testenv.MinIOBucket+"/drill", endpoint
		env.FS.(*vfs.MemFS).SetCapacity(disk)
	})
	r.ok(r.create("tier=on", "local.retention.bytes=1", "segment.bytes=3MiB", "max.batch.bytes=1MiB"))
	kills := 0
	for i := range records {
		r.put(numbered(i, record))
		if s := r.state(); i > 150*(kills+1) && s.Bytes > 9<<20 {
			r.Kill(int(s.Leader))
			r.Restart(int(s.Leader))
			r.awaitISR(3)
			kills++
		}
	}
	if r.want(client.Start(), 0, records); kills == 0 {
		t.Fatal("no leader was killed")
	}
}
