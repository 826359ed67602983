package client

import (
	"context"
	"fmt"
	"time"

	"github.com/teralog/teralog/wire"
)

// Health returns the cluster's description and what is wrong with it. The cluster
// is healthy if every finding is a warning.
func (c *Client) Health(ctx context.Context) (*wire.HealthResponse, error) {
	resp := new(wire.HealthResponse)
	err := c.administer(ctx, &wire.HealthRequest{}, resp)
	if err != nil {
		return nil, fmt.Errorf("check the cluster's health: %w", err)
	}
	return resp, nil
}

// skipDamageWait is how long the coordinator may take to read and rewrite its log.
const skipDamageWait = 10 * time.Minute

// SkipDamage gives up the damaged records of a coordinator shard so that it can
// load again, and returns their offsets. With validateOnly it only returns them.
// It fails with CONFLICT while another replica may have the records.
func (c *Client) SkipDamage(ctx context.Context, kind wire.CoordinatorKind, shard int32, validateOnly bool) ([]wire.OffsetRange, error) {
	if kind > wire.MirrorCoordinator {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "there is no coordinator of %s", kind)
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	n, err := c.coordinators.shardCount(ctx, kind, false)
	if err == nil && (shard < 0 || int(shard) >= n) {
		err = wire.Errorf(wire.CodeUnknownPartition, "there are %d shards", n)
	}
	var resp wire.SkipDamageResponse
	if err == nil {
		call := shardCall{c: c, conns: c.conns, kind: kind, shard: shard, longPoll: skipDamageWait}
		err = call.do(ctx, &wire.SkipDamageRequest{Kind: kind, Shard: shard, ValidateOnly: validateOnly}, &resp)
	}
	if err != nil {
		return nil, fmt.Errorf("skip the damage of %s coordinator %d: %w", kind, shard, err)
	}
	return resp.Lost, nil
}
