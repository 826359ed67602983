package client

import (
	"context"
	"fmt"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// An IncompleteError accompanies a listing that lacks some coordinator shards. The
// result that is returned with it holds what the other shards have.
type IncompleteError struct {
	Kind   wire.CoordinatorKind
	Shards []int32 // those that are missing, ascending
	Err    error   // why the first of them is
}

func (e *IncompleteError) Error() string {
	return fmt.Sprintf("the list lacks %s coordinator shards %v: %v", e.Kind, e.Shards, e.Err)
}

// Unwrap returns e.Err.
func (e *IncompleteError) Unwrap() error { return e.Err }

// listShards calls list for all shards at once, so that one that is down cannot use
// up the time of the others. It returns the successful results in shard order. The
// error is an *IncompleteError if some failed, but not all.
func listShards[T any](ctx context.Context, c *Client, kind wire.CoordinatorKind, list func(shard int32) (T, error)) (listed []T, err error) {
	n, err := c.coordinators.shardCount(ctx, kind, false)
	if err != nil {
		return nil, err
	}
	results := make([]T, n)
	errs := task.Parallel(n, func(shard int) (err error) {
		results[shard], err = list(int32(shard))
		return err
	})
	var missing []int32
	for shard := range int32(n) {
		if errs[shard] != nil {
			missing = append(missing, shard)
		} else {
			listed = append(listed, results[shard])
		}
	}
	switch len(missing) {
	case 0:
		return listed, nil
	case n:
		return nil, errs[0]
	}
	return listed, &IncompleteError{kind, missing, errs[missing[0]]}
}
