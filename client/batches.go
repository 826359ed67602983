package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/wire"
)

// recentBatchesTimeout bounds the wait for a leader, since the others' batches are a sample too.
const recentBatchesTimeout = 2 * time.Second

// RecentBatches sums up the newest batches of a topic. It is zero if there are none.
type RecentBatches struct {
	Batches int       // at most 256, without transaction markers
	Records int64     // in those batches
	Since   time.Time // when the oldest of them was appended
}

// RecentBatches asks a topic's leaders for its newest committed batches, over all partitions.
// It needs the right to describe the topic. Leaders that fail or take over two seconds are
// left out, which is an error only if no batch was found.
func (o Operator) RecentBatches(ctx context.Context, topic string) (RecentBatches, error) {
	batches, err := o.askLeadersForBatches(ctx, topic)
	if len(batches) == 0 && err != nil {
		return RecentBatches{}, fmt.Errorf("read the recent batches of %q: %w", topic, err)
	}
	slices.SortStableFunc(batches, func(a, b wire.RecentBatch) int { return cmp.Compare(b.AppendTime, a.AppendTime) })
	var sum RecentBatches
	for _, b := range batches[:min(len(batches), wire.MaxRecentBatches)] {
		sum.Batches++
		sum.Records += int64(b.Records)
		sum.Since = time.UnixMilli(b.AppendTime)
	}
	return sum, nil
}

// askLeadersForBatches returns the batches of the leaders that respond, and the first error of the others.
func (c *Client) askLeadersForBatches(ctx context.Context, name string) ([]wire.RecentBatch, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	t, err := c.meta.topic(ctx, name, true)
	if err != nil {
		return nil, err
	}
	var leaders []string
	for _, p := range t.parts {
		if addr, ok := c.meta.addr(p.leader); ok && !slices.Contains(leaders, addr) {
			leaders = append(leaders, addr)
		}
	}
	ctx, cancelCalls := context.WithTimeout(ctx, recentBatchesTimeout)
	defer cancelCalls()
	responses := make([]wire.RecentBatchesResponse, len(leaders))
	failures := make([]error, len(leaders))
	var calls sync.WaitGroup
	for i, addr := range leaders {
		calls.Go(func() {
			failures[i] = c.meta.exchange(ctx, addr, &wire.RecentBatchesRequest{Topic: name}, &responses[i])
		})
	}
	calls.Wait()
	var batches []wire.RecentBatch
	for i, failure := range failures {
		if failure == nil {
			batches = append(batches, responses[i].Batches...)
		} else {
			err = cmp.Or(err, failure)
		}
	}
	return batches, err
}
