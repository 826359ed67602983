package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// A BatchHandler processes records with different keys at once. It returns an outcome for each, in
// the order of batch, or nil if all have succeeded. An outcome means what the result of a Handler
// does. A panic is a failed attempt for all records. So is another number of outcomes, or a failure
// in a batch that the handler has reordered: sort a copy. The context also ends if a queue's worker
// loses the lock of one of the records.
type BatchHandler func(ctx context.Context, batch []Delivery) []error

// The default and the limit of HandlerOptions.MaxBatch.
const (
	defaultMaxBatch = 100
	maxMaxBatch     = 10_000
)

// HandleBatch is Handle for a handler that takes many records at once, as for one write to a
// database. A call gets the records that are ready, up to MaxBatch, and waits for no more. It never
// has two records of a key. In a consumer group they are of one partition.
//
// Batches of records that keep failing shrink, and the last of several attempts is made alone. So a
// record that fails its whole batch neither holds up the others for ever nor makes dead letters of them.
func (c *Client) HandleBatch(ctx context.Context, o HandlerOptions, h BatchHandler) error {
	if h == nil {
		return errNilHandler
	}
	orDefault(&o.MaxBatch, defaultMaxBatch)
	return handling{c, o, c.tracing.batchHandler(h.checked)}.join(ctx)
}

var errBatchChanged = errors.New("the handler has reordered its batch, so it is unclear which records have failed")

// checked calls h and returns an outcome for each record. It accepts none whose outcome is in doubt.
func (h BatchHandler) checked(ctx context.Context, batch []Delivery) []error {
	given := slices.Clone(batch)
	result := h(ctx, given)
	failed := slices.ContainsFunc(result, func(err error) bool { return err != nil })
	sameRecord := func(a, b Delivery) bool {
		return a.Offset == b.Offset && a.Partition == b.Partition && a.Topic == b.Topic
	}
	switch {
	case len(result) == 0:
		return make([]error, len(batch))
	case len(result) != len(batch):
		return failAll(batch, fmt.Errorf("the handler returned %d outcomes for %d records", len(result), len(batch)))
	case failed && !slices.EqualFunc(batch, given, sameRecord):
		return failAll(batch, errBatchChanged)
	}
	return slices.Clone(result) // the handler may reuse it
}
