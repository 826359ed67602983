package client_test

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Uploads pass a damaged batch, but not while an absent replica might have it.
func TestTierPassesLostBatch(t *testing.T) {
	f := func(nodes, damaged int) {
		synctest.Test(t, func(t *testing.T) {
			r, store := newTierRig(t, nodes)
			store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
			r.fill(0, 10)
			if time.Sleep(3 * time.Second); nodes > 1 {
				r.Stop(3)
			}
			for n := 1; n <= damaged; n++ {
				r.ok(r.Disk(n).FlipBit("data/topics/t/partition-0000/00000000000000000003.log", 2600, 0))
			}
			if store.BeforeOp(nil); nodes > 1 {
				time.Sleep(15 * time.Second)
				if ranges, err := r.c.DescribeTier(t.Context(), "t"); err != nil || ranges[0].End != 5 {
					t.Fatalf("with a replica away the store has %v, %v", ranges, err)
				}
				r.Restart(3)
			}
			if r.evicted(); damaged < nodes {
				r.want(client.Start(), 0, 10)
				return
			}
			if keys, err := r.keys(client.Start()); len(keys) != 5 || wire.CodeOf(err) != wire.CodeCorrupt {
				t.Errorf("read %v, %v", keys, err)
			}
			if _, err := r.keys(client.AtTime(client.EventTime, 6)); err == nil || !strings.Contains(err.Error(), "offsets 5 to 5") {
				t.Errorf("by time: %v", err)
			}
			r.want(client.At(6), 6, 10)
		})
	}
	f(1, 1)
	f(3, 3)
	f(3, 2)
}

// A new replica recognizes the retry of a batch that only the store still has.
func TestTierNewReplicaDeduplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := newTierRig(t, 3)
		r.fill(0, 1)
		var session wire.InitProducerResponse
		r.ok(r.Call(1, &wire.InitProducerRequest{}, &session))
		builder := wire.NewBuilder(wire.BuilderOptions{Topic: r.id.Topic, Producer: session.Producer})
		builder.Add(2, []byte("1"), nil, nil)
		batch, err := builder.Build()
		r.ok(err)
		defer batch.Release()
		send := func() bool {
			var resp wire.ProduceResponse
			r.ok(r.Call(int(r.state().Leader), &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 5000, Batches: []wire.Batch{batch.B}}, &resp))
			return resp.Results[0].Code == wire.CodeOK
		}
		r.Await("the batch is acknowledged", send)
		r.fill(2, 10)
		r.evicted()
		time.Sleep(3 * time.Second)
		r.Kill(3)
		r.Wipe(3)
		r.Restart(3)
		r.Await("the new replica leads", func() bool { return r.c.TransferLeader(t.Context(), r.id, 3) == nil })
		r.Await("the retry is acknowledged", send)
		r.want(client.Start(), 0, 10)
	})
}

// A torn or outdated manifest is an error, and nothing is deleted because of it.
func TestTierBadManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 1)
		manifest := func() (string, []byte) {
			r.evicted()
			time.Sleep(3 * time.Second)
			name := filesWithSuffix(store, "/", ".manifest")[0]
			file, err := store.Open(name, vfs.Read)
			r.ok(err)
			defer file.Close()
			data := make([]byte, 4096)
			n, _ := file.ReadAt(data, 0)
			return name, data[:n]
		}
		r.fill(0, 4)
		_, older := manifest()
		r.fill(4, 10)
		name, intact := manifest()
		for _, bad := range [][]byte{older, append(intact[:20:20], make([]byte, len(intact)-20)...)} {
			r.Kill(1)
			r.ok(storage.ReplaceFile(store, name, bad))
			r.Restart(1)
			time.Sleep(3 * time.Second)
			if keys, err := r.keys(client.Start()); len(keys) > 0 || wire.CodeOf(err) != wire.CodeCorrupt {
				t.Errorf("read %v, %v", keys, err)
			}
		}
		r.ok(storage.ReplaceFile(store, name, intact))
		time.Sleep(2 * time.Second)
		r.want(client.Start(), 0, 10)
	})
}

// An outage that outlasts the disk stops writes instead of deleting records.
func TestTierOutageFillsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		r := newLogRig(t, 1, tierOn(store), func(_ *broker.Config, env *broker.Env) { env.FS.(*vfs.MemFS).SetCapacity(8 << 20) })
		r.ok(r.create("tier=on", "local.retention.bytes=1", "segment.bytes=512KiB", "max.batch.bytes=256KiB"))
		store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		n := 0
		for ; ctx.Err() == nil; n++ {
			if _, err := r.p.Produce(ctx, numbered(n, 200<<10)); n > 40 || err != nil && ctx.Err() == nil {
				t.Fatalf("record %d: %v", n, err)
			}
		}
		r.want(client.Start(), 0, n-1)
		store.BeforeOp(nil)
		r.fill(n, n+1)
		r.want(client.Start(), 0, n+1)
	})
}
