package client

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

func TestHedgesOfACostlyRequestAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := hedgeLimit{last: make(chan struct{}, 1)}
		var asked atomic.Int32
		addrs := append(slices.Repeat([]string{"hung"}, 5), slices.Repeat([]string{"slow"}, 20)...)
		_, addr, err := hedge(t.Context(), addrs, func(ctx context.Context, addr string) (int, error) {
			respond := func(after time.Duration) error {
				if addr == "hung" {
					after = time.Hour
				}
				task.Sleep(ctx, after)
				return ctx.Err()
			}
			if _, err := limit.enter(ctx, func() error { return respond(0) }); err != nil {
				return 0, err
			}
			asked.Add(1)
			return 0, respond(3 * time.Second)
		})
		if addr != "slow" || err != nil || asked.Load() != 3 {
			t.Errorf("%q responded with %v, and %d brokers were asked; want a slow one, and 3", addr, err, asked.Load())
		}
	})
}
