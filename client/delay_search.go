package client

import (
	"context"
	"fmt"
	"sync"

	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/wire"
)

// SearchDelays calls visit with each undelivered record of a topic that matches filter, with its whole key, value and
// headers. The zero filter matches all. The calls do not overlap, come in no order, and may repeat a record. An error of
// visit ends the search. It needs the right to read the topic. If some shards fail, it returns an *IncompleteError.
func (c *Client) SearchDelays(ctx context.Context, topic string, filter wire.Filter, visit func(*wire.DelayMatch) error) error {
	if err := filter.Check(); err != nil {
		return err
	}
	first, cancel := c.bounded(ctx)
	defer cancel()
	t, err := c.meta.topic(first, topic, true)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var visitErr error
	_, err = listShards(first, c, wire.DelayCoordinator, func(shard int32) (struct{}, error) {
		ask := func(req, resp wire.Message) error {
			ctx, cancel := c.bounded(ctx)
			defer cancel()
			return c.coordinators.askShard(ctx, wire.DelayCoordinator, shard, req, resp)
		}
		req := wire.ListDelaysRequest{Shard: shard, Topic: t.id, Search: &filter, Whole: true}
		return struct{}{}, delaysearch.Each(req, ask, func(matches []wire.DelayMatch) error {
			mu.Lock()
			defer mu.Unlock()
			for i := 0; i < len(matches) && visitErr == nil; i++ {
				visitErr = visit(&matches[i])
			}
			return visitErr
		})
	})
	if visitErr != nil || err == nil {
		return visitErr
	}
	return fmt.Errorf("search the delayed records of %s: %w", topic, err)
}
