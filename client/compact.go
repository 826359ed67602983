package client

import (
	"context"
	"fmt"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// Compacted says what CompactTopic did to one partition.
type Compacted struct {
	Partition int32
	// Offset is how far the log is compacted. It is below End, the high watermark at
	// the start, if a transaction was open or records were within compaction.lag.
	Offset, End             wire.Offset
	BytesBefore, BytesAfter int64 // on the leader
}

// CompactTopic rolls and compacts every partition of a compacted topic now, and
// waits for all in-sync replicas. Only ctx bounds the wait; compaction continues
// if it ends.
func (c *Client) CompactTopic(ctx context.Context, name string) ([]Compacted, error) {
	first, cancel := c.bounded(ctx)
	defer cancel()
	t, err := c.meta.topic(first, name, true)
	if err != nil {
		return nil, fmt.Errorf("compact %s: %w", name, err)
	}
	ask := func(partition int32, target wire.Offset) (resp wire.CompactResponse, err error) {
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		ctx, change := beginChange(ctx, wire.APICompact)
		err = c.onLeader(ctx, name, partition, t.id, func(conn *rpc.Conn, _ *topic) error {
			return attemptOn(ctx, conn, &wire.CompactRequest{ID: wire.PartitionID{Topic: t.id, Partition: partition}, Target: target}, &resp)
		})
		if err != nil {
			err = fmt.Errorf("compact %s/%d: %w", name, partition, change.outcome(err))
		}
		return resp, err
	}
	all := make([]Compacted, len(t.parts))
	start := func(n int) error {
		resp, err := ask(int32(n), -1)
		all[n] = Compacted{Partition: int32(n), Offset: resp.Target, End: resp.End, BytesBefore: resp.Bytes}
		return err
	}
	await := func(n int) error {
		for {
			resp, err := ask(int32(n), all[n].Offset)
			if err != nil || resp.Done {
				all[n].Offset, all[n].BytesAfter = resp.Target, resp.Bytes
				return err
			}
			if !task.Sleep(ctx, 100*time.Millisecond) {
				return fmt.Errorf("compact %s: %w", name, ctx.Err())
			}
		}
	}
	for _, step := range []func(int) error{start, await} {
		if err := task.Limited(len(all), maxLookups, step); err != nil {
			return nil, err
		}
	}
	return all, nil
}
