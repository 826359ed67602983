package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/wire"
)

var errNullDelayKey = wire.Errorf(wire.CodeInvalidRequest, "a key is nil; delayed records without a key have only their ids")

// CancelDelaysByKey removes the pending records of some keys from all partitions of a topic, and
// returns their number. Finding none is no error. It leaves records whose release has begun, and
// takes those of open transactions. A key may be empty, but not nil.
//
// The call is not atomic. After an error the number counts the confirmed cancellations,
// and the error wraps ErrUnanswered if a request had an unknown outcome.
func (c *Client) CancelDelaysByKey(ctx context.Context, topic string, keys ...[]byte) (int64, error) {
	return keyCanceller{c: c, topic: topic}.cancel(ctx, keys)
}

// CancelDelaysByKey is Client.CancelDelaysByKey within the open transaction: the records are removed
// only if that commits, and are not released before it ends.
// Until it ends they are not delivered.
func (t *TxnProducer) CancelDelaysByKey(ctx context.Context, topic string, keys ...[]byte) (cancelled int64, err error) {
	if len(keys) == 0 {
		return 0, nil
	}
	err = t.write(func() (err error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(t.p.ctx, cancel)()
		cancelled, err = keyCanceller{t.c, topic, t.identity}.cancel(ctx, keys)
		if err == nil && cancelled == 0 {
			t.effects.Add(-1)
		}
		return err
	})
	return cancelled, err
}

// A keyCanceller sends the requests of one CancelDelaysByKey.
type keyCanceller struct {
	c     *Client
	topic string
	txn   wire.TxnProducer // zero outside a transaction
}

func (k keyCanceller) cancel(ctx context.Context, keys [][]byte) (cancelled int64, _ error) {
	if slices.ContainsFunc(keys, func(key []byte) bool { return key == nil }) {
		return 0, errNullDelayKey
	}
	for len(keys) > 0 {
		req := wire.CancelKeysRequest{Txn: k.txn, Keys: firstKeys(keys), FirstAttempt: true}
		resp, err := k.send(ctx, &req)
		if err != nil {
			return cancelled, fmt.Errorf("cancel delayed records of %s by key: %w", k.topic, err)
		}
		cancelled += resp.Cancelled
		if !resp.More {
			keys = keys[len(req.Keys):]
		}
	}
	return cancelled, nil
}

// firstKeys returns as many keys as fit one request, and at least one.
func firstKeys(keys [][]byte) []wire.CancelledKey {
	keys = keys[:min(len(keys), wire.MaxCancelledKeys)]
	first, size := make([]wire.CancelledKey, 0, len(keys)), 0
	for _, key := range keys {
		size += len(key)
		if len(first) > 0 && size > wire.MaxCancelledKeyBytes {
			break
		}
		first = append(first, wire.CancelledKey{Key: key})
	}
	return first
}

// send completes req with its topic and a session, which all its attempts share.
func (k keyCanceller) send(ctx context.Context, req *wire.CancelKeysRequest) (resp wire.CancelKeysResponse, err error) {
	ctx, cancel := k.c.bounded(ctx)
	defer cancel()
	req.Session = k.c.delaySessions.take(anyShard)
	defer k.c.delaySessions.put(anyShard, req.Session)
	ctx, change := beginChange(ctx, req.API())
	stale := false
	err = k.c.meta.try(ctx, func(ctx context.Context, addr string) error {
		for {
			t, err := k.c.meta.topic(ctx, k.topic, stale)
			if err != nil {
				return retry.Final(err)
			}
			req.Topic = t.id
			err = k.c.meta.askAt(ctx, addr, req, &resp)
			req.FirstAttempt = false
			if stale || !errors.Is(err, wire.CodeUnknownTopic) && !errors.Is(err, wire.CodeTopicRecreated) {
				return err
			}
			stale = true
		}
	})
	return resp, change.outcome(err)
}

// ListDelaysByKey returns the undelivered records of a key in all partitions of a topic: up to limit,
// in the order they are due. They include those of open transactions and those being released.
// It needs the right to read the topic. If some shards fail, it returns the rest with an *IncompleteError.
func (c *Client) ListDelaysByKey(ctx context.Context, topic string, key []byte, limit int) ([]wire.DelayMatch, error) {
	switch {
	case key == nil:
		return nil, errNullDelayKey
	case limit < 1 || limit > wire.MaxListedDelays:
		return nil, wire.Errorf(wire.CodeInvalidRequest, "a list of %d delayed records; want 1 to %d", limit, wire.MaxListedDelays)
	}
	filter := &wire.Filter{Key: key}
	if err := filter.Check(); err != nil {
		return nil, err
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	t, err := c.meta.topic(ctx, topic, true)
	if err != nil {
		return nil, err
	}
	shards, err := listShards(ctx, c, wire.DelayCoordinator, func(shard int32) ([]wire.DelayMatch, error) {
		req := wire.ListDelaysRequest{Shard: shard, Topic: t.id, Search: filter}
		return delaysearch.Shard(req, limit, func(req, resp wire.Message) error {
			return c.coordinators.askShard(ctx, wire.DelayCoordinator, shard, req, resp)
		})
	})
	if err != nil {
		err = fmt.Errorf("list delayed records of %s by key: %w", topic, err)
	}
	return delaysearch.Earliest(slices.Concat(shards...), limit), err
}
