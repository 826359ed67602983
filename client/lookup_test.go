package client_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var indexKeys = wire.Setting{Key: "index.keys", Value: "on"}

func byKey(key any) client.LookupOptions {
	return client.LookupOptions{Filter: wire.Filter{Key: fmt.Append(nil, key)}}
}

func (r *logRig) set(s ...wire.Setting) {
	r.t.Helper()
	r.ok(r.c.AlterTopic(r.t.Context(), "t", client.TopicChange{Set: s}))
}

func (r *logRig) tryLookup(o client.LookupOptions) ([]client.Message, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 30*time.Second)
	defer cancel()
	return r.c.Lookup(ctx, "t", o)
}

func (r *logRig) lookup(o client.LookupOptions) []client.Message {
	r.t.Helper()
	found, err := r.tryLookup(o)
	r.ok(err)
	return found
}

// find looks up the record that fill has given a key, and returns the bytes read from disk.
func (r *logRig) find(key int, disk *vfs.MemFS) int64 {
	r.t.Helper()
	disk.ResetCounts()
	if found := r.lookup(byKey(key)); len(found) != 1 || found[0].Offset != wire.Offset(key) {
		r.t.Fatalf("key %d: got %d records, want the one at that offset", key, len(found))
	}
	return disk.CountBytes(vfs.OpRead)
}

func TestIndexIsBuiltAndRebuilt(t *testing.T) {
	for _, tier := range []string{"off", "on"} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMemFS(1)
			r := newLogRig(t, 1, tierOn(disk))
			r.ok(r.create("segment.bytes=100KiB", "local.retention.bytes=1", "tier="+tier))
			r.fill(0, 500)
			time.Sleep(3 * time.Second)
			wantIndexed := func(after string) {
				t.Helper()
				time.Sleep(5 * time.Second)
				r.Stop(1) // empties the caches
				r.Restart(1)
				time.Sleep(3 * time.Second)
				if tier == "off" {
					disk = r.Disk(1)
				}
				if read := r.find(123, disk); read == 0 || read > 25_000 {
					t.Fatalf("tier=%s, after %s: read %d bytes, want at most 5 %% of 500,000", tier, after, read)
				}
			}
			r.set(indexKeys)
			wantIndexed("the setting")
			for name, harm := range map[string]func(string) error{
				"removal": func(name string) error { return disk.Remove(name) },
				"damage": func(name string) error {
					e, _ := disk.Stat(name)
					return disk.FlipBit(name, e.Size-1, 0)
				},
			} {
				for _, file := range filesWithSuffix(disk, "/", ".keys") {
					r.ok(harm(file))
				}
				r.find(321, disk)
				wantIndexed(name)
			}
		})
	}
}

func TestPurgeCoversTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		r := newLogRig(t, 3, tierOn(store))
		r.ok(r.create("index.keys=on", "tier=on"))
		r.fill(0, 10)
		wantIndexes := func(key, want int) {
			t.Helper()
			time.Sleep(5 * time.Second)
			got := 0
			for _, disk := range []*vfs.MemFS{store, r.Disk(1), r.Disk(2), r.Disk(3)} {
				got += r.indexesWith(disk, byKey(key).Filter)
			}
			if got != want {
				t.Fatalf("%d indexes have key %d, want %d", got, key, want)
			}
		}
		wantIndexes(3, 4)
		r.trim(4)
		if found := r.lookup(byKey(3)); len(found) > 0 {
			t.Fatal("a look-up returns a trimmed record")
		}
		r.ok(r.purge("t"))
		wantIndexes(0, 0)
		wantIndexes(3, 0)
		wantIndexes(4, 4)
	})
}

// indexesWith counts the files of a disk whose first chunk has candidates for f.
func (r *logRig) indexesWith(disk *vfs.MemFS, f wire.Filter) (n int) {
	for _, name := range filesWithSuffix(disk, "/", ".keys") {
		file, err := disk.Open(name, vfs.Read)
		r.ok(err)
		var base wire.Offset
		r.ok(errorOf(fmt.Sscanf(path.Base(name), "%d", &base)))
		c, err := keyindex.Query(file, base, base+1, &f, base)
		r.ok(errors.Join(err, file.Close()))
		n += min(len(c.Spans), 1)
	}
	return n
}

func TestLookupIsCompleteOrFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 1, "index.keys=on")
		r.fill(0, 10)
		r.evicted()
		fails := func(o client.LookupOptions, text string) {
			t.Helper()
			if found, err := r.tryLookup(o); found != nil || !strings.Contains(fmt.Sprint(err), text) {
				t.Fatalf("got %d records and %v, want an error with %q", len(found), err, text)
			}
		}
		fails(client.LookupOptions{}, "needs a key")
		fails(byKey(strings.Repeat("k", 70_000)), "limits")
		fails(client.LookupOptions{Filter: byKey(9).Filter, MaxBytes: 500}, "exceed 500")
		store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
		fails(byKey(1), "STORAGE_ERROR")
		store.BeforeOp(nil)
		r.ok(store.FlipBit(filesWithSuffix(store, "/", ".log")[0], 1500, 0))
		fails(byKey(1), "CORRUPT")
		r.find(0, store)
	})
}

func TestLookupSeesPartitionsThatOthersAdd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1)
		r.ok(r.create())
		r.fill(0, 1)
		other := dial(t, client.Options{Servers: r.Addrs(), Dialer: r.Net})
		r.ok(other.AddPartitions(t.Context(), "t", 40, false))
		p, err := other.NewProducer(client.ProducerOptions{})
		r.ok(err)
		for _, partition := range []int32{39, 2} {
			time.Sleep(time.Second)
			r.ok(errorOf(p.Produce(t.Context(), client.Record{Topic: "t", Key: []byte("0"), Pinned: true, Partition: partition})))
		}
		o := byKey(0)
		o.Range.To = client.At(1000)
		var got []int32
		for _, m := range r.lookup(o) {
			got = append(got, m.Partition)
		}
		if fmt.Sprint(got) != "[0 39 2]" {
			t.Fatalf("got records of the partitions %v, want 0, 39 and 2", got)
		}
	})
}

func TestScanCountsAgainstQuotas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1)
		r.ok(r.create("segment.bytes=1MiB"))
		r.fill(0, 500)
		r.set(wire.Setting{Key: "quota.bytes", Value: "50KiB"})
		began := time.Now()
		r.find(499, r.Disk(1))
		if took := time.Since(began); took < 5*time.Second {
			t.Fatalf("a scan of ten seconds' quota took %v", took)
		}
	})
}

func TestFilteredGroupFollowsAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 3)
		r.ok(r.create("index.keys=on"))
		g, err := r.c.NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"t"},
			Consumer: client.ConsumerOptions{Filter: &wire.Filter{Key: []byte("7")}, Plain: true}})
		r.ok(err)
		defer g.Close()
		for round := range wire.Offset(3) {
			r.fill(0, 10)
			got, err := g.Poll(t.Context())
			if want := 10*round + 7; err != nil || len(got) != 1 || got[0].Offset != want {
				t.Fatalf("got %d records and %v, want the one at offset %d", len(got), err, want)
			}
			r.ok(r.c.TransferLeader(t.Context(), r.id, r.state().Leader%3+1))
		}
	})
}
