package client

import (
	"context"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// blockedChecks is for how many checks records must wait behind dead letters, since
// the brokers take up to a second to notice that a letter is finished or discarded.
const blockedChecks = 10

// awaitEnd returns nil once the queue's workers have finished the records that its topics had at the
// first check, including redriven ones and those of open transactions. It does not wait for the keys behind dead letters.
func (m *queueMember) awaitEnd(ctx context.Context, rules wire.QueueRules) error {
	ends := map[wire.PartitionID]wire.Offset{}
	checks := 0
	for task.Sleep(ctx, endCheckInterval) {
		a := m.latest.Load()
		if a == nil {
			continue
		}
		open, blocked, err := m.unfinished(ctx, a.topics, rules, ends)
		switch {
		case err != nil && !retry.Judge(err).Again:
			return err
		case err != nil || open:
			checks = 0
		case !blocked || checks == blockedChecks:
			return nil
		default:
			checks++
		}
	}
	return ctx.Err()
}

// unfinished reports whether any partition has work, and whether any waits only for dead letters.
// It adds the missing partitions to ends, and sets m.awaited.
func (m *queueMember) unfinished(
	ctx context.Context, topics []string, rules wire.QueueRules, ends map[wire.PartitionID]wire.Offset,
) (open, blocked bool, _ error) {
	if len(topics) == 0 {
		return false, false, nil
	}
	d, err := m.c.DescribeGroup(ctx, m.o.Group)
	if err != nil {
		return false, false, err
	}
	shares, err := m.shares(ctx)
	if err != nil {
		return false, false, err
	}
	subscribed := map[string]bool{}
	for _, name := range topics {
		subscribed[name], subscribed[wire.RetryTopic(m.o.Group, name)] = true, true
	}
	var awaited *OpenTxnError
	for _, p := range d.Partitions {
		if _, known := ends[p.ID]; !known && p.Code == wire.CodeOK {
			ends[p.ID] = p.End
		}
		switch share := shares[TopicPartition{p.Topic, p.ID.Partition}]; {
		case !subscribed[p.Topic]:
		case p.Code != wire.CodeOK:
			open = true
		case p.Offset >= ends[p.ID]:
		case rules.ReadCommitted && p.Stable < ends[p.ID]:
			open = true
			if max(p.Offset, p.Start) >= p.Stable {
				awaited = &OpenTxnError{Topic: p.Topic, ID: p.ID, Offset: p.Stable}
			}
		case share.DeadLettering > 0: // these are not part of the lag
			open = true
		case p.Records == 0:
		case p.Records <= share.Waiting, share.WaitingUntil >= ends[p.ID], share.WaitingFull:
			blocked = true
		default:
			open = true
		}
	}
	m.awaited.Store(awaited)
	return open, blocked, nil
}

func (m *queueMember) shares(ctx context.Context) (map[TopicPartition]SharePartition, error) {
	d, err := m.c.Operator().GroupDetails(ctx, m.o.Group)
	if err != nil {
		return nil, err
	}
	shares := map[TopicPartition]SharePartition{}
	for _, p := range d.Shares {
		shares[TopicPartition{p.Topic, p.Partition}] = p
	}
	return shares, nil
}
