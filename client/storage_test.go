package client_test

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A logRig is a cluster with a topic "t" of one partition and small segments.
type logRig struct {
	*testcluster.Cluster
	t  *testing.T
	c  *client.Client
	p  *client.Producer
	id wire.PartitionID
}

func newLogRig(t *testing.T, nodes int, adapt ...testcluster.Option) *logRig {
	r := &logRig{Cluster: testcluster.Start(t, nodes, adapt...), t: t}
	var err error
	r.c, err = client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net})
	r.ok(err)
	r.p, err = r.c.NewProducer(client.ProducerOptions{})
	r.ok(err)
	t.Cleanup(func() { r.c.Close() })
	return r
}

func (r *logRig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *logRig) create(settings ...string) (err error) {
	values := map[string]string{"segment.bytes": "4KiB", "max.batch.bytes": "4KiB"}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		values[key] = value
	}
	spec := client.TopicSpec{Name: "t"}
	for key, value := range values {
		spec.Settings = append(spec.Settings, wire.Setting{Key: key, Value: value})
	}
	r.id.Topic, err = r.c.CreateTopic(r.t.Context(), spec)
	return err
}

// numbered returns the record with key i and event time i+1 ms.
func numbered(i, size int) client.Record {
	return client.Record{Topic: "t", Key: fmt.Append(nil, i), Value: make([]byte, size), Time: time.UnixMilli(int64(i + 1))}
}

func (r *logRig) put(record client.Record) {
	r.t.Helper()
	_, err := r.p.Produce(r.t.Context(), record)
	r.ok(err)
}

func (r *logRig) fill(from, to int) {
	r.t.Helper()
	for i := from; i < to; i++ {
		r.put(numbered(i, 1000))
	}
}

// keys returns the keys of the committed records from a position to the end.
func (r *logRig) keys(from client.Position) (keys []string, err error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	x, err := r.c.NewConsumer(client.ConsumerOptions{ReadCommitted: true})
	r.ok(err)
	defer x.Close()
	for err = x.AssignTopic(ctx, "t", client.Range{From: from, To: client.End()}); err == nil; {
		var records []client.Message
		records, err = x.Poll(ctx)
		for _, m := range records {
			keys = append(keys, string(m.Key))
		}
	}
	if err == client.ErrEnd {
		err = nil
	}
	return keys, err
}

// want checks that reading from a position gives the keys from to to-1.
func (r *logRig) want(at client.Position, from, to int) {
	r.t.Helper()
	var want []string
	for i := from; i < to; i++ {
		want = append(want, fmt.Sprint(i))
	}
	if got, err := r.keys(at); err != nil || !slices.Equal(got, want) {
		r.t.Fatalf("from %v: %v, %v; want %d to %d", at, got, err, from, to-1)
	}
}

func (r *logRig) state() wire.PartitionDescription {
	topics, err := r.c.DescribeTopics(r.t.Context(), "t")
	r.ok(err)
	return topics[0].Partitions[0]
}

func (r *logRig) awaitISR(n int) {
	r.Await("the replicas are in sync", func() bool { return len(r.Broker(1).Image().Partition(r.id).ISR) == n })
}

func filesWithSuffix(fs vfs.FS, dir, suffix string) (names []string) {
	entries, _ := fs.ReadDir(dir)
	for _, e := range entries {
		if name := path.Join(dir, e.Name); e.Dir {
			names = append(names, filesWithSuffix(fs, name, suffix)...)
		} else if strings.HasSuffix(name, suffix) {
			names = append(names, name)
		}
	}
	return names
}

func TestReturningReplicaRevivesNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 3)
		r.ok(r.create("cleanup.policy=compact", "tombstone.retention=0s"))
		compact := func() {
			_, err := r.c.CompactTopic(t.Context(), "t")
			r.ok(err)
		}
		r.fill(0, 10)
		r.Stop(3)
		r.fill(0, 9)
		r.put(client.Record{Topic: "t", Key: []byte("9")})
		compact()
		compact()
		r.want(client.Start(), 0, 10) // the tombstone waits for node 3
		r.Restart(3)
		r.awaitISR(3)
		compact()
		time.Sleep(3 * time.Second)
		for node := range wire.NodeID(3) {
			r.ok(r.c.TransferLeader(t.Context(), r.id, node+1))
			r.want(client.Start(), 0, 9)
		}
	})
}

func TestCompactionThrottleAndRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1, func(c *broker.Config, _ *broker.Env) { c.CompactionRate = 100_000 })
		if err := r.create("tier=on"); err == nil || !strings.Contains(err.Error(), "--tier-url") {
			t.Fatalf("tier=on without a store: %v", err)
		}
		r.ok(r.create("segment.bytes=1GiB", "max.batch.bytes=1MiB"))
		if _, err := r.c.CompactTopic(t.Context(), "t"); wire.CodeOf(err) != wire.CodeInvalidRequest {
			t.Fatalf("compacting a plain topic: %v", err)
		}
		for range 10 {
			r.put(numbered(0, 100_000))
		}
		r.ok(r.c.AlterTopic(t.Context(), "t", client.TopicChange{Set: []wire.Setting{{Key: "cleanup.policy", Value: "compact"}}}))
		began := time.Now()
		done, err := r.c.CompactTopic(t.Context(), "t")
		if took := time.Since(began); err != nil || took < 9*time.Second || done[0].BytesAfter > 101_000 {
			t.Fatalf("%+v, %v after %v", done, err, took)
		}
	})
}

func TestUnreadableSegmentIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1)
		r.ok(r.create())
		r.fill(0, 10)
		r.Stop(1)
		r.Restart(1)
		r.Disk(1).Fail("open:partition-0000/00000000000000000000.log", 0, syscall.EACCES)
		if _, err := r.keys(client.Start()); err == nil || r.state().Code != wire.CodeStorageError {
			t.Fatalf("read: %v; state %v", err, r.state().Code)
		}
		r.Disk(1).Heal()
		r.Await("the partition is healthy", func() bool { return r.state().Code == wire.CodeOK })
		r.want(client.Start(), 0, 10)
	})
}

// Descriptors or inodes run out for a while during each kind of work.
func TestShortagePasses(t *testing.T) {
	for _, errno := range []error{syscall.EMFILE, syscall.ENOSPC} {
		synctest.Test(t, func(t *testing.T) {
			r := newLogRig(t, 1, func(_ *broker.Config, env *broker.Env) { env.SnapshotEvery = 1 })
			var short atomic.Bool
			disk := r.Disk(1)
			disk.BeforeOp(func(op vfs.Op) error {
				needs := op.Kind == vfs.OpOpen || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpReadDir
				if errno == syscall.ENOSPC {
					if needs = op.Kind == vfs.OpOpen || op.Kind == vfs.OpMkdir; needs {
						_, absent := disk.Stat(op.Name)
						needs = absent != nil
					}
				}
				if needs && short.Load() {
					return errno
				}
				return nil
			})
			for _, work := range []func(){
				func() { r.ok(r.create("flush=sync")) },
				func() { r.fill(0, 10) },
				func() { _, err := r.c.Trim(t.Context(), "t", 0, 5); r.ok(err) },
				func() { r.want(client.Start(), 5, 10) },
				func() { r.ok(r.c.DeleteTopic(t.Context(), r.id.Topic)) },
			} {
				short.Store(true)
				time.AfterFunc(3*time.Second, func() { short.Store(false) })
				work()
				r.Await("the shortage is over", func() bool { return !short.Load() })
			}
			r.Await("the topic's files are gone", func() bool { return len(filesWithSuffix(disk, "data", "partition-manifest")) == 1 })
			r.Stop(1)
		})
	}
}
