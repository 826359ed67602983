package integration

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	cloudFsync = 8 * time.Millisecond
	slowSyncfs = 15 * time.Second // another program has written much
)

// A waitsRig is three brokers whose disks take time, on the fake clock.
type waitsRig struct {
	clusterRig
	lagging     atomic.Bool  // node 2 appends nothing to the topic "t"
	truncations atomic.Int64 // of that topic's segments on node 3
}

// slowDisks gives each syncfs slowSyncfs, and each fsync cloudFsync unless it is for the topic "busy".
func (r *waitsRig) slowDisks(busyFsync time.Duration) {
	r.t.Cleanup(func() { // a killed broker's calls must end before the test does
		for n := 1; n <= 3; n++ {
			r.Disk(n).BeforeOp(nil)
		}
		time.Sleep(slowSyncfs)
	})
	for n := 1; n <= 3; n++ {
		r.Disk(n).BeforeOp(func(op vfs.Op) error {
			segmentOfT := strings.Contains(op.Name, "/topics/t/") && strings.HasSuffix(op.Name, ".log")
			switch {
			case op.Kind == vfs.OpSyncVolume:
				time.Sleep(slowSyncfs)
			case op.Kind == vfs.OpSync && strings.Contains(op.Name, "/topics/busy/"):
				time.Sleep(busyFsync)
			case op.Kind == vfs.OpSync:
				time.Sleep(cloudFsync)
			case op.Kind == vfs.OpTruncate && segmentOfT && n == 3:
				r.truncations.Add(1)
			}
			for op.Kind == vfs.OpWrite && segmentOfT && n == 2 && r.lagging.Load() {
				time.Sleep(time.Millisecond)
			}
			return nil
		})
	}
}

func (r *waitsRig) createOn(name, flush string, partitions int, nodes ...wire.NodeID) wire.TopicID {
	spec := client.TopicSpec{Name: name, Partitions: int32(partitions), Replication: int16(len(nodes)), Settings: []wire.Setting{{Key: "flush", Value: flush}}}
	for range partitions {
		spec.Placement = append(spec.Placement, nodes)
	}
	id, err := r.client.CreateTopic(r.t.Context(), spec)
	r.ok(err)
	return id
}

// writeEach writes one record to each partition, and returns how long that took.
func (r *waitsRig) writeEach(topic string, partitions int, acks client.Acks) time.Duration {
	start := time.Now()
	p, err := r.client.NewProducer(client.ProducerOptions{Acks: acks, NotIdempotent: true})
	r.ok(err)
	defer p.Close()
	for n := range partitions {
		r.ok(p.ProduceAsync(r.t.Context(), client.Record{Topic: topic, Partition: int32(n), Pinned: true, Value: []byte("v")}, nil))
	}
	r.ok(p.Flush(r.t.Context()))
	r.ok(p.LastError())
	return time.Since(start)
}

// failOver kills the leader of "t" while its successor is behind the other follower, which must
// then truncate. It returns for how long writes stop.
func (r *waitsRig) failOver(partitions int) time.Duration {
	r.lagging.Store(true)
	for range 3 {
		r.writeEach("t", partitions, client.AcksLeader)
		time.Sleep(80 * time.Millisecond)
	}
	r.Kill(1)
	r.lagging.Store(false)
	took := r.writeEach("t", partitions, client.AcksAll)
	if r.truncations.Load() == 0 {
		r.t.Error("no follower has truncated its log")
	}
	return took
}

func timed(f func()) time.Duration {
	start := time.Now()
	f()
	return time.Since(start)
}

// The journal has records of many other partitions, whose fsyncs are slow. An operation on
// one partition that waited for them, in a series or side by side, would take many seconds.
func TestOperationsWaitForNoOtherPartition(t *testing.T) {
	testenv.Medium(t)
	const others, othersFsync, limit = 200, 900 * time.Millisecond, 4 * time.Second
	f := func(name string, operation func(r *waitsRig, id wire.TopicID) time.Duration) {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(c clusterRig) {
				r := &waitsRig{clusterRig: c}
				id := r.createOn("t", "sync", 1, 1, 2, 3)
				r.createOn("busy", "sync", others, 2, 3)
				for range 4 { // for the first checkpoints, and the journal's files
					r.writeEach("t", 1, client.AcksAll)
					r.writeEach("busy", others, client.AcksAll)
					time.Sleep(time.Second)
				}
				r.slowDisks(othersFsync)
				r.writeEach("t", 1, client.AcksAll)
				r.writeEach("busy", others, client.AcksAll)
				if took := operation(r, id); took > limit {
					t.Errorf("it took %v", took)
				}
			})
		})
	}

	f("failover", func(r *waitsRig, _ wire.TopicID) time.Duration { return r.failOver(1) })
	f("trim", func(r *waitsRig, _ wire.TopicID) time.Duration {
		return timed(func() {
			_, err := r.client.Trim(r.t.Context(), "t", 0, 5)
			r.ok(err)
			r.writeEach("t", 1, client.AcksAll)
		})
	})
	f("deletion and creation", func(r *waitsRig, id wire.TopicID) time.Duration {
		return timed(func() {
			r.ok(r.client.DeleteTopic(r.t.Context(), id))
			r.createOn("u", "sync", 1, 1, 2, 3)
			r.writeEach("u", 1, client.AcksAll)
		})
	})
}

// The flushes and the first checkpoints of a wide topic share syncfs calls.
func TestOperationsWaitForNoSyncfs(t *testing.T) {
	testenv.Medium(t)
	const partitions = 120
	f := func(name, flush string, operation func(r *waitsRig) time.Duration) {
		t.Run(name+" with "+flush, func(t *testing.T) {
			withCluster(t, 3, func(c clusterRig) {
				r := &waitsRig{clusterRig: c}
				r.createOn("t", flush, partitions, 1, 2, 3)
				r.slowDisks(0)
				for range 30 {
					r.writeEach("t", partitions, client.AcksAll)
					time.Sleep(100 * time.Millisecond)
				}
				if took := operation(r); took > slowSyncfs/3 {
					t.Errorf("it took %v", took)
				}
			})
		})
	}
	failOver := func(r *waitsRig) time.Duration { return r.failOver(partitions) }
	trim := func(r *waitsRig) time.Duration {
		return timed(func() {
			_, err := r.client.Trim(r.t.Context(), "t", partitions-1, 30)
			r.ok(err)
		})
	}

	replace := func(r *waitsRig) time.Duration {
		return timed(func() {
			r.ok(r.client.DeleteTopic(r.t.Context(), r.anyTopic("t").ID))
			r.createOn("u", "sync", 1, 1, 2, 3)
			r.writeEach("u", 1, client.AcksAll)
		})
	}

	for _, flush := range []string{"async", "sync"} {
		f("deletion and creation", flush, replace)
		f("failover", flush, failOver)
		f("trim", flush, trim)
	}
}

// A write waits for its own round of the journal, and hardly for one that is under way.
func TestWriteWaitsForAboutOneFsync(t *testing.T) {
	const partitions, records = 3, 600
	withCluster(t, 3, func(c clusterRig) {
		r := &waitsRig{clusterRig: c}
		r.createOn("t", "sync", partitions, 1, 2, 3)
		for range 3 { // for the journal's files
			r.writeEach("t", partitions, client.AcksAll)
			time.Sleep(100 * time.Millisecond)
		}
		r.slowDisks(0)
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		defer p.Close()
		var writers sync.WaitGroup
		took := make([]time.Duration, records)
		for n := range records {
			writers.Go(func() {
				took[n] = timed(func() {
					if _, err := p.Produce(r.t.Context(), client.Record{Topic: "t", Partition: int32(n % partitions), Pinned: true, Value: []byte("v")}); err != nil {
						t.Error(err)
					}
				})
			})
			time.Sleep(900 * time.Microsecond)
		}
		writers.Wait()
		slices.Sort(took)
		if median := took[records/2]; median > cloudFsync*13/10 {
			t.Errorf("the median write takes %v", median)
		}
	})
}

// The replay of the journal adds little to a start, although each partition has records there.
func TestStartAfterAKillIsAsFastWithSync(t *testing.T) {
	testenv.Medium(t)
	const partitions = 200
	start := func(flush string) (took time.Duration) {
		withCluster(t, 1, func(c clusterRig) {
			r := &waitsRig{clusterRig: c}
			r.createOn("t", flush, partitions, 1)
			for range 4 {
				time.Sleep(time.Second)
				r.writeEach("t", partitions, client.AcksAll)
			}
			r.Kill(1)
			r.Disk(1).BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSync {
					time.Sleep(cloudFsync)
				}
				return nil
			})
			took = timed(func() { r.Restart(1) })
			if replayed := r.Broker(1).Set().Partitions()[0].Dir().Journal().Stats().Replayed; (replayed > 0) != (flush == "sync") {
				t.Errorf("%s: the start has replayed %d bytes", flush, replayed)
			}
		})
		return took
	}
	if async, sync := start("async"), start("sync"); sync > async+partitions*cloudFsync/4 {
		t.Errorf("a start takes %v with sync, and %v with async", sync, async)
	}
}

// A steady load on many partitions never finds the journal full, even without a syncfs.
func TestJournalRetiresInTime(t *testing.T) {
	testenv.Long(t)
	const partitions, recordBytes = 400, 8 << 10 // 6.5 MB/s
	withCluster(t, 1, func(c clusterRig) {
		r := &waitsRig{clusterRig: c}
		r.createOn("t", "sync", partitions, 1)
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		defer p.Close()
		load := func(ctx context.Context) {
			var writers sync.WaitGroup
			for n := 0; ctx.Err() == nil; n++ {
				record := client.Record{Topic: "t", Partition: int32(n % partitions), Pinned: true, Value: make([]byte, recordBytes)}
				writers.Go(func() {
					if _, err := p.Produce(r.t.Context(), record); err != nil {
						t.Error(err)
					}
				})
				time.Sleep(500 * time.Millisecond / partitions)
			}
			writers.Wait()
		}
		loadFor := func(d time.Duration) storage.JournalStats {
			ctx, cancel := context.WithTimeout(r.t.Context(), d)
			defer cancel()
			load(ctx)
			return r.Broker(1).Set().Partitions()[0].Dir().Journal().Stats()
		}
		before := loadFor(8 * time.Second) // the files grow
		r.Disk(1).BeforeOp(func(op vfs.Op) error {
			switch op.Kind {
			case vfs.OpSyncVolume:
				return vfs.ErrElsewhere
			case vfs.OpSync:
				time.Sleep(cloudFsync)
			}
			return nil
		})
		if after := loadFor(15 * time.Second); after.Full > before.Full || after.Bytes-before.Bytes < 64<<20 {
			t.Errorf("the journal went from %+v to %+v", before, after)
		}
		r.Stop(1)
	})
}

// Trimmed and deleted records leave the journal without further writes, before their removal counts as done.
func TestRemovedRecordsLeaveTheJournal(t *testing.T) {
	f := func(name string, remove func(r *waitsRig, id wire.TopicID)) {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 1, func(c clusterRig) {
				r := &waitsRig{clusterRig: c}
				id := r.createOn("t", "sync", 1, 1)
				p, err := r.client.NewProducer(client.ProducerOptions{})
				r.ok(err)
				defer p.Close()
				for range 5 {
					_, err = p.Produce(r.t.Context(), client.Record{Topic: "t", Value: []byte("a secret")})
					r.ok(err)
					time.Sleep(100 * time.Millisecond)
				}
				inJournal := func() bool {
					return r.fileHas(1, "data/journal-0", "a secret") || r.fileHas(1, "data/journal-1", "a secret")
				}
				if !inJournal() {
					t.Fatal("the journal has no record")
				}
				remove(r, id)
				if inJournal() {
					t.Error("the journal still has a record")
				}
			})
		})
	}

	f("deletion", func(r *waitsRig, id wire.TopicID) {
		dir := r.Broker(1).Set().Partitions()[0].Dir()
		r.ok(r.client.DeleteTopic(r.t.Context(), id))
		r.Await("the end of the deletion", func() bool {
			held, err := dir.Holds(id)
			return !held && err == nil
		})
	})
	f("purge", func(r *waitsRig, id wire.TopicID) {
		_, err := r.client.Trim(r.t.Context(), "t", 0, 5)
		r.ok(err)
		for progress := (wire.PurgeResponse{Pending: "all"}); progress.Pending != ""; time.Sleep(10 * time.Millisecond) {
			r.ok(r.Call(1, &wire.PurgeRequest{ID: wire.PartitionID{Topic: id}, Before: 5}, &progress))
		}
	})
}

func (r *waitsRig) fileHas(n int, name, text string) bool {
	f, err := r.Disk(n).Crash(vfs.CrashNone).Open(name, vfs.Read)
	r.ok(err)
	defer f.Close()
	size, err := f.Size()
	r.ok(err)
	b := make([]byte, size)
	_, err = f.ReadAt(b, 0)
	r.ok(err)
	return strings.Contains(string(b), text)
}
