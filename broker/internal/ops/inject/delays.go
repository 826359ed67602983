package inject

import (
	"context"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/wire"
)

// awaitMarkers waits for the transactions that this broker is ending. A commit returns
// before its markers are written, and only they make its delayed records pending.
func (s *Service) awaitMarkers(ctx context.Context) error {
	awaited, err := s.endingTxns(ctx)
	for err == nil && len(awaited) > 0 {
		time.Sleep(retryPause)
		var still []wire.TxnProducer
		still, err = s.endingTxns(ctx)
		awaited = slices.DeleteFunc(awaited, func(p wire.TxnProducer) bool { return !slices.Contains(still, p) })
	}
	return err
}

func (s *Service) endingTxns(ctx context.Context) (ending []wire.TxnProducer, _ error) {
	t := s.node.Image().TopicByID(coord.TransactionsTopic)
	for shard := 0; t != nil && shard < len(t.States); shard++ {
		req := wire.ListTxnsRequest{Shard: int32(shard), ActiveOnly: true}
		for more := t.States[shard].Leader == s.node.ID(); more; more = req.After != "" {
			page, err := await(ctx, func(done func(*wire.ListTxnsResponse, error)) { s.Coordinators.Txns.List(req, done) })
			if err != nil {
				return nil, err
			}
			for _, txn := range page.Txns {
				if txn.State != wire.TxnOpen {
					ending = append(ending, txn.Producer)
				}
			}
			req.After = page.Next
		}
	}
	return ending, nil
}

// release serves fault.OpRelease.
func (s *Service) release(ctx context.Context, dueBy int64) (fault.Delays, error) {
	delays := s.Coordinators.Delays
	p, err := await(ctx, func(done func(delay.Progress, error)) { delays.Coordinator().ReleaseDue(dueBy, done) })
	d := fault.Delays{Served: p.Shards, Due: p.Due, Taken: byName(p.Taken)}
	if err != nil {
		return d, err
	}
	if t := s.node.Image().TopicByID(coord.DelaysTopic); t != nil {
		d.Shards = len(t.States)
	}
	ends, err := delays.TopicEnds()
	d.Ends = byName(ends)
	return d, err
}

func byName(offsets map[wire.PartitionID]wire.Offset) map[string]wire.Offset {
	named := map[string]wire.Offset{}
	for id, offset := range offsets {
		named[id.String()] = offset
	}
	return named
}
