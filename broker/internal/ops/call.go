package ops

import (
	"cmp"
	"context"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A Call is one request of the Kafka or HTTP listener. Besides Serve, its methods are the
// handlers for the forms of operations that no native request carries. Each checks its
// row's rights and level, and blocks until it has the result. Kafka denies topics one by one, so
// lists of partitions come from the listener, which has called Authorize for each.
type Call struct {
	services      *Services
	ctx           context.Context
	who           *admission.Caller
	op            *Operation
	confirmed     bool // it has passed a metadata barrier, or tried to
	staleErr      error
	revealed      []dataplane.OffsetRange // within ReadTopic
	revealedBytes int64
}

// A Gate is all that a listener needs of Services.
type Gate interface {
	Begin(ctx context.Context, who *admission.Caller, op *Operation) Call
}

// Begin starts a request with the row from ForKafka or ForRoute. ctx ends its waits.
func (s *Services) Begin(ctx context.Context, who *admission.Caller, op *Operation) Call {
	return Call{services: s, ctx: ctx, who: who, op: op}
}

// ErrStopped ends a wait whose context has ended.
var ErrStopped = wire.Errorf(wire.CodeTimeout, "the broker stopped before the request completed")

func await[T any](c *Call, start func(done func(T, error))) (T, error) {
	return task.Block(c.ctx, c.services.Simulator, ErrStopped, start)
}

func (c *Call) wait(start func(done func(error))) error {
	_, err := await(c, task.NoValue(start))
	return err
}

// with binds the argument of a service's method.
func with[In, Done any](in In, method func(In, Done)) func(Done) {
	return func(done Done) { method(in, done) }
}

// need checks the right of a row on a resource, and the row's feature level.
func (c *Call) need(row string, kind wire.ResourceType, name string) error {
	return c.permit(Named(row), kind, name)
}

func (c *Call) permit(op *Operation, kind wire.ResourceType, name string) error {
	if err := op.Needs.Authorize(c.who, kind, name); err != nil {
		return err
	}
	return c.checkLevel(op)
}

func (c *Call) checkLevel(op *Operation) error {
	if op.Level == 0 || c.image().Level() >= op.Level {
		return nil
	}
	return cmp.Or(c.Confirm(), op.requireLevel(c.image())) // the refusal is final, so it must not be stale
}

// run is need and then await.
func run[T any](c *Call, row string, kind wire.ResourceType, name string, start func(func(T, error))) (T, error) {
	if err := c.need(row, kind, name); err != nil {
		return *new(T), err
	}
	return await(c, start)
}

// do is run for an operation without a result.
func (c *Call) do(row string, kind wire.ResourceType, name string, start func(done func(error))) error {
	_, err := run(c, row, kind, name, task.NoValue(start))
	return err
}

// audited is await for an authorized change, with the audit record that req has in a row.
func audited[T any](c *Call, row string, req wire.Message, start func(done func(T, error))) (result T, _ error) {
	op := Named(row)
	record := *op.apply(op.check, nil, c.image(), req).record
	if err := c.wait(func(done func(error)) { trail(c.services).RecordIntent(c.who, record, done) }); err != nil {
		return result, err
	}
	result, err := await(c, start)
	trail(c.services).RecordOutcome(c.who, record, err)
	return result, err
}

func (c *Call) image() *coord.Image { return c.services.Node.Image() }

// Serve runs the operation of a native request.
func (c *Call) Serve(req wire.Message) (wire.Message, error) {
	return await(c, func(done Reply) { c.services.Serve(c.who, req, done) })
}

// Authorize checks the right that the request needs on a resource, and its feature level.
func (c *Call) Authorize(kind wire.ResourceType, name string) error {
	return c.permit(c.op, kind, name)
}

// CheckLevel checks the feature level that the request needs.
func (c *Call) CheckLevel() error { return c.checkLevel(c.op) }

// Confirm brings the metadata up to date, once. It is not safe for concurrent use.
func (c *Call) Confirm() error {
	if !c.confirmed {
		c.confirmed = true
		if err := c.wait(c.services.Node.Barrier); err != nil {
			c.staleErr = wire.Errorf(wire.CodeTimeout, "cannot read the newest metadata: %v", err)
		}
	}
	return c.staleErr
}

// Metadata serves the requests that only encode the newest metadata of a resource, such
// as its settings or placement.
func (c *Call) Metadata(kind wire.ResourceType, name string) (*coord.Image, error) {
	if err := c.Authorize(kind, name); err != nil {
		return nil, err
	}
	err := c.Confirm()
	return c.image(), err
}

// current is need for the cluster, and then Confirm.
func (c *Call) current(row string) error {
	if err := c.need(row, cluster, ""); err != nil {
		return err
	}
	return c.Confirm()
}
