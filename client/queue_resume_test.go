package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
)

// A worker with room for more records sends ordinary fetches between its attempts to reclaim a lock.
func TestFailoverCountsNoDeliveryWhileTheWorkerFetches(t *testing.T) {
	testenv.Medium(t)
	for _, delay := range []time.Duration{time.Millisecond, 20 * time.Millisecond} {
		for _, workers := range []int{1, 2} {
			t.Run(fmt.Sprint(delay, "/", workers), func(t *testing.T) {
				withGroupRig(t, 3, 1, func(r *groupRig) {
					r.makeQueue("order=key")
					r.produce(1, 1)
					release := make(chan struct{})
					var attempts []int
					wait := r.work(queueOptions(workers), func(ctx context.Context, d client.Delivery) error {
						if attempts = append(attempts, d.Attempt); len(attempts) > 1 {
							return nil
						}
						<-release
						return fmt.Errorf("the first failure (%v)", ctx.Err())
					})
					time.Sleep(5 * time.Second)
					r.Net.SetDelay(delay)
					for range 3 {
						parts, err := r.c.ListPartitions(r.ctx, "t", 0)
						r.ok(err)
						r.Kill(int(parts[0].Leader))
						time.Sleep(10 * time.Second)
						r.Restart()
						time.Sleep(10 * time.Second)
					}
					close(release)
					wait()
					r.equal("attempts", attempts, []int{1, 2})
				})
			})
		}
	}
}
