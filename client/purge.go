package client

import (
	"context"
	"fmt"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Purge is the removal of a partition's trimmed records from the files of every replica
// and from the object store. Brokers do that by themselves within minutes.
type Purge struct {
	c        *Client
	topic    string
	id       wire.PartitionID
	progress wire.PurgeResponse
}

// StartPurge starts to erase the records below a partition's log start.
func StartPurge(ctx context.Context, c *Client, topic string, partition int32) (*Purge, error) {
	p := &Purge{c: c, topic: topic, id: wire.PartitionID{Partition: partition}, progress: wire.PurgeResponse{Before: -1}}
	ctx, change := beginChange(ctx, wire.APIPurge)
	if err := p.poll(ctx); err != nil {
		return nil, change.outcome(err)
	}
	return p, nil
}

func (p *Purge) poll(ctx context.Context) error {
	ctx, cancel := p.c.bounded(ctx)
	defer cancel()
	var resp wire.PurgeResponse
	err := p.c.onLeader(ctx, p.topic, p.id.Partition, p.id.Topic, func(conn *rpc.Conn, t *topic) error {
		p.id.Topic = t.id
		return attemptOn(ctx, conn, &wire.PurgeRequest{ID: p.id, Before: p.progress.Before}, &resp)
	})
	if err != nil {
		return fmt.Errorf("purge %s/%d: %w", p.topic, p.id.Partition, err)
	}
	p.progress = resp
	return nil
}

// Wait returns once no replica and no object holds the records. It waits for a broker that
// is down, and fails if one reports an error, as when a bucket forbids deletion. The purge
// goes on in either case. waiting, if not nil, is told each new reason to wait.
func (p *Purge) Wait(ctx context.Context, waiting func(reason string)) error {
	for told := ""; p.progress.Pending != ""; {
		reason := fmt.Sprintf("purge %s/%d: %s", p.topic, p.id.Partition, p.progress.Pending)
		if p.progress.Failed {
			return wire.Errorf(wire.CodeStorageError, "%s", reason)
		}
		if waiting != nil && reason != told {
			waiting(reason)
		}
		told = reason
		task.Sleep(ctx, 250*time.Millisecond)
		if err := p.poll(ctx); err != nil {
			return fmt.Errorf("%w; last progress: %s", err, p.progress.Pending)
		}
	}
	return nil
}
