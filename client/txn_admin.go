package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// ListTxns describes the cluster's transactional ids, in order. With activeOnly
// it returns those whose transaction is open or still ending.
// If some shards fail, it returns the rest with an *IncompleteError.
func (c *Client) ListTxns(ctx context.Context, activeOnly bool) ([]wire.TxnDescription, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	shards, err := listShards(ctx, c, wire.TxnCoordinator, func(shard int32) (txns []wire.TxnDescription, err error) {
		for req := (wire.ListTxnsRequest{Shard: shard, ActiveOnly: activeOnly}); ; {
			var resp wire.ListTxnsResponse
			err = c.coordinators.askShard(ctx, wire.TxnCoordinator, shard, &req, &resp)
			if txns, req.After = append(txns, resp.Txns...), resp.Next; err != nil || req.After == "" {
				return txns, err
			}
		}
	})
	if err != nil {
		err = fmt.Errorf("list transactions: %w", err)
	}
	all := slices.Concat(shards...)
	slices.SortFunc(all, func(a, b wire.TxnDescription) int { return cmp.Compare(a.Producer.TxnID, b.Producer.TxnID) })
	return all, err
}

// DescribeTxn describes one transactional id, or fails with UNKNOWN_TXN.
func (c *Client) DescribeTxn(ctx context.Context, id string) (wire.TxnDescription, error) {
	if err := wire.CheckTxnID(id); err != nil {
		return wire.TxnDescription{}, err
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	var resp wire.ListTxnsResponse
	n, err := c.coordinators.shardCount(ctx, wire.TxnCoordinator, false)
	if n > 0 {
		shard := wire.ShardOf(id, n)
		err = c.coordinators.askShard(ctx, wire.TxnCoordinator, shard, &wire.ListTxnsRequest{Shard: shard, TxnID: id}, &resp)
	}
	if err == nil && len(resp.Txns) == 0 {
		err = wire.Errorf(wire.CodeUnknownTxn, "no such transactional id")
	}
	if err != nil {
		return wire.TxnDescription{}, fmt.Errorf("describe transaction %q: %w", id, err)
	}
	return resp.Txns[0], nil
}

// AbortTxn aborts the open transaction of p, as DescribeTxn or ListTxns gave it.
// It fails with INVALID_TXN_STATE if that transaction has committed or a later
// one has begun. The producer's next call gets ErrTxnAbort.
func (c *Client) AbortTxn(ctx context.Context, p wire.TxnProducer) error {
	if err := wire.CheckTxnID(p.TxnID); err != nil {
		return err
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	ctx, change := beginChange(ctx, wire.APIAbortTxn)
	if err := c.coordinators.ask(ctx, wire.TxnCoordinator, p.TxnID, &wire.AbortTxnRequest{Producer: p}, new(wire.AbortTxnResponse)); err != nil {
		return fmt.Errorf("abort transaction %q: %w", p.TxnID, change.outcome(err))
	}
	return nil
}
