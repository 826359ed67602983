package torture

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
)

// TestGroupWorkloads runs them in memory, through a kill of the broker.
func TestGroupWorkloads(t *testing.T) {
	testenv.Medium(t)
	for _, newWorkload := range []func(*client.Client, uint64) workload{newGroupReaders, newHandlers} {
		synctest.Test(t, func(t *testing.T) {
			brokers := testcluster.Start(t, 1)
			c, err := client.New(client.Options{Servers: brokers.Addrs(), Dialer: brokers.Net})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			w := newWorkload(c, 1)
			if err := w.setUp(ctx); err != nil {
				t.Fatal(err)
			}
			running, stop := context.WithTimeout(ctx, 8*time.Second)
			defer stop()
			ended := make(chan error)
			go func() { ended <- w.run(running) }()
			time.Sleep(2 * time.Second)
			brokers.Kill(1)
			time.Sleep(3 * time.Second) // longer than a session
			brokers.Restart(1)
			if err := <-ended; running.Err() == nil {
				t.Error(err)
			}
			summary, err := w.verify(ctx)
			if t.Log(summary); err != nil {
				t.Error(err)
			}
		})
	}
}
