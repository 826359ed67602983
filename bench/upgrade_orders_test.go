package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// TestOrdersThroughAnUpgrade takes three real nodes from the binary in TERALOG_RELEASE, which must have at least
// feature level 5, to this build. Meanwhile a record is locked, a key waits behind a dead letter, and time-outs are set and cancelled.
func TestOrdersThroughAnUpgrade(t *testing.T) {
	binary := os.Getenv("TERALOG_RELEASE")
	if binary == "" {
		t.Skip("TERALOG_RELEASE does not name a released binary")
	}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	nodes, err := cluster.Start(ctx, cluster.Config{Dir: t.TempDir(), Nodes: 3, Start: func(dir, listen string, flags ...string) (*cluster.Process, error) {
		return cluster.SpawnBinary(binary, dir, listen, flags...)
	}})
	must(nodes, err)
	defer nodes.KillAll()
	c, err := client.New(client.Options{Servers: nodes.Servers()})
	must(c, err)
	defer c.Close()
	p, err := c.NewProducer(client.ProducerOptions{})
	must(p, err)
	must(c.CreateTopic(ctx, client.TopicSpec{Name: "orders", Partitions: 3, Settings: []wire.Setting{{Key: "flush", Value: "sync"}}}))
	must(c.CreateTopic(ctx, client.TopicSpec{Name: "later", Partitions: 3, Settings: []wire.Setting{{Key: "delay.target", Value: "orders"}}}))
	must(nil, c.Operator().AlterGroup(ctx, "g", client.GroupChange{Set: []wire.Setting{{Key: "share.order", Value: "strict"}}}))

	calls, upgraded := make(chan string, 100), make(chan struct{})
	tasks.Go(func() {
		o := client.HandlerOptions{Workers: 4, Group: "g", Topics: []string{"orders"}}
		err := c.Handle(ctx, o, func(ctx context.Context, d client.Delivery) error {
			calls <- string(d.Value)
			switch {
			case string(d.Value) == "rejected" && d.Redrives == 0:
				return client.Permanent(errors.New("declined"))
			case string(d.Value) == "locked":
				select {
				case <-upgraded:
				case <-ctx.Done():
				}
			}
			return ctx.Err()
		})
		select {
		case calls <- fmt.Sprint("the worker has ended: ", err):
		default:
		}
	})
	expect := func(want string) {
		t.Helper()
		if got := <-calls; got != want {
			t.Fatalf("the handler got %q, want %q", got, want)
		}
	}
	for _, first := range []string{"locked", "rejected"} {
		must(p.Produce(ctx, client.Record{Topic: "orders", Key: []byte(first), Value: []byte(first)}))
		must(p.Produce(ctx, client.Record{Topic: "orders", Key: []byte(first), Value: []byte("after " + first)}))
		expect(first)
	}

	// Half of the time-outs are cancelled.
	var uncancelled int64
	streamed, stop := make(chan error, 1), make(chan struct{})
	tasks.Go(func() {
		for n := 0; ; n++ {
			r := client.Record{Topic: "later", Key: fmt.Append(nil, n), Value: []byte("timeout"), Headers: []wire.Header{{Key: []byte("delay"), Value: []byte("30m")}}}
			_, err := p.Produce(ctx, r)
			if uncancelled++; err == nil && n%2 == 1 {
				_, err = p.Produce(ctx, client.Record{Topic: "later", Key: fmt.Append(nil, n/2)})
				uncancelled--
			}
			select {
			case <-stop:
			default:
				if err == nil && task.Sleep(ctx, 5*time.Millisecond) {
					continue
				}
			}
			streamed <- err
			return
		}
	})
	binary, err = os.Executable()
	must(nil, err)
	for node := 1; node <= 3; node++ {
		task.Sleep(ctx, 3*time.Second) // so that the brokers begin to batch the time-outs
		must(nil, errors.Join(nodes.AwaitHealthy(ctx), nodes.Stop(node), nodes.Restart(node)))
	}
	must(nil, nodes.AwaitHealthy(ctx))
	must(nil, c.UpgradeCluster(ctx, false))
	close(stop)
	must(nil, <-streamed)

	if len(calls) > 0 {
		t.Fatalf("during the upgrade the handler got %q", <-calls)
	}
	close(upgraded)
	expect("after locked")
	must(c.Redrive(ctx, "g", client.RedriveOptions{}))
	expect("rejected")
	expect("after rejected")
	for pending := int64(-1); pending != uncancelled; {
		if !task.Sleep(ctx, 100*time.Millisecond) {
			t.Fatalf("%d time-outs are pending, want %d", pending, uncancelled)
		}
		list, err := c.ListDelays(ctx, "orders", 0)
		must(list, err)
		pending = 0
		for _, target := range list.Targets {
			pending += target.Pending
		}
	}
}
