package integration

import (
	"context"
	"errors"
	"slices"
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

// A continuationRig is five brokers and the tiered topic "t", whose replicas are on brokers 4 and 5.
type continuationRig struct {
	*testcluster.Cluster
	t     *testing.T
	c     *client.Client
	id    wire.PartitionID
	store *vfs.MemFS
}

func (r *continuationRig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func newContinuationRig(t *testing.T) *continuationRig {
	r := &continuationRig{t: t, store: vfs.NewMemFS(1)}
	r.Cluster = testcluster.Start(t, 3, func(c *broker.Config, e *broker.Env) {
		c.TierURL, e.TierFS = "file:///tier", r.store
	})
	r.Join()
	r.Join()
	var err error
	r.c, err = client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net})
	r.ok(err)
	t.Cleanup(func() { r.c.Close() })
	r.id.Topic, err = r.c.CreateTopic(t.Context(), client.TopicSpec{Name: "t", Replication: 1, Settings: []wire.Setting{
		{Key: "tier", Value: "on"}, {Key: "segment.bytes", Value: "4KiB"}, {Key: "max.batch.bytes", Value: "4KiB"},
	}})
	r.ok(err)
	r.ok(r.c.MovePartitions(t.Context(), []wire.PartitionMove{{ID: r.id, Replicas: []wire.NodeID{4, 5}}}, false))
	time.Sleep(2 * time.Second)
	return r
}

// loseDisk loses both replicas once their sealed segments are uploaded, and elects an empty log.
// The store is down at first, which must not keep the broker from starting.
func (r *continuationRig) loseDisk() {
	time.Sleep(3 * time.Second)
	r.Kill(5)
	r.Kill(4)
	r.store.BeforeOp(func(vfs.Op) error { return syscall.EIO })
	r.Wipe(4)
	r.Restart(4)
	req := &wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: r.id}
	r.Await("an unclean election", func() bool { return r.Call(1, req, new(wire.AlterClusterResponse)) == nil })
	time.Sleep(time.Second)
	r.Kill(4)
	r.Restart(4)
	r.store.BeforeOp(nil)
}

func (r *continuationRig) transact(key string, records int) {
	ctx := r.t.Context()
	tx, err := r.c.NewTxnProducer(ctx, "tx", client.TxnOptions{})
	r.ok(err)
	r.ok(tx.Begin())
	for range records {
		_, err := tx.Produce(ctx, client.Record{Topic: "t", Key: []byte(key), Value: make([]byte, 1000)})
		r.ok(err)
	}
	r.ok(tx.Commit(ctx))
}

func (r *continuationRig) wantCommitted(want ...string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	time.Sleep(time.Second) // for the last marker
	x, err := r.c.NewConsumer(client.ConsumerOptions{ReadCommitted: true})
	r.ok(err)
	defer x.Close()
	var got []string
	for err = x.AssignTopic(ctx, "t", client.Range{From: client.Start(), To: client.End()}); err == nil; {
		var records []client.Message
		records, err = x.Poll(ctx)
		for _, m := range records {
			got = append(got, string(m.Key))
		}
	}
	if !errors.Is(err, client.ErrEnd) || !slices.Equal(got, want) {
		r.t.Fatalf("got %v, %v; want %v", got, err, want)
	}
}

func TestContinuationShowsNoPartOfATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newContinuationRig(t)
		r.transact("whole", 2)
		r.transact("cut", 6)
		r.loseDisk()
		r.transact("next", 1)
		r.wantCommitted("whole", "whole", "next")
	})
}

func TestContinuationRecognizesRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newContinuationRig(t)
		var session wire.InitProducerResponse
		r.ok(r.Call(1, &wire.InitProducerRequest{}, &session))
		builder := wire.NewBuilder(wire.BuilderOptions{Topic: r.id.Topic, Producer: session.Producer})
		builder.Add(1, []byte("once"), nil, nil)
		batch, err := builder.Build()
		r.ok(err)
		defer batch.Release()
		send := func() bool {
			var resp wire.ProduceResponse
			req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 5000, Batches: []wire.Batch{batch.B}}
			return r.Call(4, req, &resp) == nil && resp.Results[0].Code == wire.CodeOK
		}
		r.Await("the batch is acknowledged", send)
		r.transact("a", 4)
		time.Sleep(3 * time.Second) // so that a second manifest has to carry the state on
		r.transact("cut", 4)
		r.loseDisk()
		r.Await("the retry is acknowledged", send)
		r.wantCommitted("once", "a", "a", "a", "a")
	})
}
