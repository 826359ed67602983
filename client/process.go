package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// CommitOffsets makes g's positions after its last Poll part of the open
// transaction. g must have ManualCommit set, and must not be polled again before
// the transaction ends. If that is aborted, g returns to its committed offsets.
// Call CommitOffsets right after Begin, so that this holds whatever fails later.
// After an abort, Poll again: until then CommitOffsets returns ErrTxnMisuse.
func (t *TxnProducer) CommitOffsets(ctx context.Context, g *GroupConsumer) error {
	if !g.o.ManualCommit {
		return t.advise(ErrTxnMisuse, wire.Errorf(wire.CodeInvalidRequest, "group %q commits automatically; set ManualCommit", g.o.Group))
	}
	member, offsets, err := g.uncommitted()
	if err != nil {
		return t.advise(ErrTxnMisuse, err)
	}
	err = t.onEnd(func(committed bool) {
		if committed {
			g.markCommitted(offsets)
		} else {
			g.Rewind()
		}
	})
	if err != nil || len(offsets) == 0 {
		return err
	}
	return t.sendOffsets(ctx, member, offsets)
}

// ProcessOptions configure Client.Process.
type ProcessOptions struct {
	// TxnID is this instance's transactional id; see NewTxnProducer.
	TxnID string
	Txn   TxnOptions

	// Group says what to read. ManualCommit is implied, and ReadUncommitted is an error.
	// Group.Consumer.MaxRecords bounds the input of one transaction.
	Group GroupOptions

	// OnRetry, if set, is told why a transaction was aborted and is repeated.
	OnRetry func(error)
}

// Process consumes, transforms and produces exactly once. For each poll it calls
// transform within a transaction that also commits the input's offsets.
//
// After a rebalance, a time-out or an outage it aborts and reads the input again,
// so transform may see a record more than once; only what it writes through tx
// takes effect exactly once. Process returns nil at the end of Group.Range. It
// stops with an error if ctx ends, transform fails, another instance takes over
// TxnID, or a write fails in a way that repeating cannot fix.
func (c *Client) Process(ctx context.Context, o ProcessOptions, transform func(ctx context.Context, tx *TxnProducer, in []Message) error) error {
	if o.Group.Consumer.ReadUncommitted {
		return errors.New("client: Process reads only committed records")
	}
	o.Group.ManualCommit = true
	g, err := c.NewGroupConsumer(o.Group)
	if err != nil {
		return err
	}
	defer g.Close()
	tx, err := c.NewTxnProducer(ctx, o.TxnID, o.Txn)
	if err != nil {
		return err
	}
	defer tx.Close()
	for failures := 0; ; {
		in, err := g.Poll(ctx)
		if errors.Is(err, ErrEnd) {
			return nil
		} else if err != nil {
			return err
		}
		err = tx.Transact(ctx, func() error {
			sent := make(chan error, 1)
			go func() { sent <- tx.CommitOffsets(ctx, g) }()
			return cmp.Or(transform(ctx, tx, in), <-sent)
		})
		switch {
		case err == nil:
			failures = 0
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case !worthRepeating(err):
			return err
		case o.OnRetry != nil:
			o.OnRetry(err)
		}
		failures++
		task.Sleep(ctx, c.back.After(failures, 0, rand.Float64()))
	}
}

// worthRepeating reports whether a transaction that err has aborted may succeed
// with the same input.
func worthRepeating(err error) bool {
	if !errors.Is(err, ErrTxnAbort) {
		return false
	}
	switch wire.CodeOf(err) {
	case wire.CodeTxnAborted, wire.CodeFencedProducer, wire.CodeInvalidTxnState, wire.CodeUnknownTxn,
		wire.CodeUnknownProducer, wire.CodeOutOfOrderSequence,
		wire.CodeUnknownMember, wire.CodeIllegalGeneration, wire.CodeRebalanceInProgress, wire.CodeUnknownGroup:
		return true
	case wire.CodeUnknownTopic, wire.CodeUnknownPartition:
		return false
	}
	return retry.Judge(err).Again
}
