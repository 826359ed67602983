package integration

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
)

// TestBankMinIO takes backups while a teller turns each order into a debit and a delayed
// credit, and kills a broker during each. Every restored cluster must finish the orders exactly once.
func TestBankMinIO(t *testing.T) {
	endpoint := testenv.MinIO(t)
	t.Setenv("AWS_ACCESS_KEY_ID", testenv.MinIOUser)
	t.Setenv("AWS_SECRET_ACCESS_KEY", testenv.MinIOPassword)
	t.Setenv("AWS_SESSION_TOKEN", "")
	start := func(t *testing.T, nodes int) *backupRig {
		r := newBackupRig(t, nodes, nil, func(c *broker.Config, _ *broker.Env) {
			c.BackupEndpoint, c.BackupRoot = endpoint, "s3://"+testenv.MinIOBucket
		})
		r.url = "s3://" + testenv.MinIOBucket + "/bank"
		return r
	}
	r := start(t, 3)
	for _, name := range []string{"orders", "debits", "credits"} {
		r.topic(name)
	}
	must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t"}))
	r.fill(0, 1000) // enough for a multipart upload

	ctx, stop := context.WithCancel(r.ctx)
	defer stop()
	var running sync.WaitGroup
	var ordered atomic.Int64
	running.Go(func() { r.serveOrders(ctx, client.Range{}) })
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			if _, err := r.p.Produce(ctx, keyed("orders", int(ordered.Load()))); err != nil {
				return
			}
			ordered.Add(1)
		}
	})
	acknowledged := map[string]int{}
	for node := 1; node <= 3; node++ {
		before := int(ordered.Load())
		r.Await("the teller is at work", func() bool { return r.count("credits") > before })
		job := must(r.Create(r.ctx, r.url, client.BackupOptions{}))
		time.Sleep(time.Duration(3-node) * 40 * time.Millisecond)
		r.Kill(node)
		r.Restart(node)
		acknowledged[r.wait(job, nil).ID] = before
	}
	stop()
	running.Wait()

	for id, before := range acknowledged {
		t.Run(id, func(t *testing.T) {
			r := start(t, 1)
			r.wait(r.restoreAll(id))
			r.ok(r.serveOrders(r.ctx, client.Range{To: client.End()}))
			orders := max(r.count("orders"), before)
			r.Await("the postings have arrived", func() bool { return min(r.count("debits"), r.count("credits")) >= orders })
			for _, topic := range []string{"orders", "debits", "credits"} {
				r.want(topic, 0, orders)
			}
			r.want("t", 0, 1000)
		})
	}
}

func (r *backupRig) count(topic string) int {
	keys, _, _ := r.read(topic)
	return len(keys)
}

func (r *backupRig) serveOrders(ctx context.Context, until client.Range) error {
	o := client.ProcessOptions{TxnID: "teller", Group: client.GroupOptions{Group: "bank", Topics: []string{"orders"}, Range: until, SessionTimeout: 3 * time.Second}}
	return r.c.Process(ctx, o, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
		for _, m := range in {
			if _, err := tx.Produce(ctx, client.Record{Topic: "debits", Key: m.Key}); err != nil {
				return err
			}
			if _, err := tx.Schedule(ctx, client.Record{Topic: "credits", Key: m.Key}, time.Now().Add(50*time.Millisecond)); err != nil {
				return err
			}
		}
		return nil
	})
}
