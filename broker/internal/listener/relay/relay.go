package relay

import (
	"context"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Node is the broker that relays.
type Node interface {
	ID() wire.NodeID
	Image() *coord.Image
	Hello() wire.HelloResponse
	Barrier(done func(error))
}

// A Relay is safe for concurrent use. Its methods block until their context ends.
type Relay struct {
	Node  Node
	Peers peernet.Caller
}

// Call sends req to a broker as who. Byte slices in resp stay valid.
func (r Relay) Call(ctx context.Context, who *admission.Caller, to wire.NodeID, req, resp wire.Message) error {
	return r.call(waitUntil(ctx), identityOf(who), to, req, resp)
}

// CallOwn is Call for a coroutine that does the broker's own work, to which no access rule applies.
func (r Relay) CallOwn(co *task.Coro, to wire.NodeID, req, resp wire.Message) error {
	wait := func(start func(done func(error))) error {
		_, err := task.AwaitWithin(co, ownCallTimeout, errLate, task.NoValue(start))
		return err
	}
	return r.call(wait, ownIdentity, to, req, resp)
}

func (r Relay) call(wait waiter, as Identity, to wire.NodeID, req, resp wire.Message) error {
	v := r.version(req.API(), to)
	frame, err := r.send(wait, to, Request{as, req.API(), v, req.AppendTo(nil, v)})
	if err != nil {
		return err
	}
	return rpc.DecodeResponse(frame, resp, v)
}

// send returns the response frame. An error's code says whether the request may have run.
func (r Relay) send(wait waiter, to wire.NodeID, req Request) ([]byte, error) {
	if to == wire.NoNode {
		return nil, wire.Errorf(wire.CodeOffline, "the partition has no leader")
	}
	resp := new(wire.ManageResponse)
	if err := wait(func(done func(error)) { r.Peers.Call(to, peernet.Service, req.Message(), resp, done) }); err != nil {
		return nil, err
	}
	if len(resp.Body) < headerBytes {
		return nil, wire.Errorf(wire.CodeInternal, "node %d sent no response to a relayed %v", to, req.API)
	}
	return []byte(resp.Body), nil
}

// Topic returns a topic on which who may perform op. It confirms a topic's absence
// with the controller, since another broker may just have created it.
func (r Relay) Topic(ctx context.Context, who *admission.Caller, op wire.Op, name string) (*coord.Topic, error) {
	if name == "" {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "topic is required")
	}
	err := who.Authorize(op, wire.ResourceTopic, name)
	if err == nil && r.Node.Image().Topic(name) == nil {
		err = waitUntil(ctx)(r.Node.Barrier)
	}
	if err != nil {
		return nil, err
	}
	if t := r.Node.Image().Topic(name); t != nil {
		return t, nil
	}
	return nil, wire.Errorf(wire.CodeUnknownTopic, "there is no topic %.250q", name)
}

const ownCallTimeout = 15 * time.Second

var errLate = wire.Errorf(wire.CodeTimeout, "the cluster did not respond in time")

// A waiter starts an operation, and waits for its outcome.
type waiter func(start func(done func(error))) error

func waitUntil(ctx context.Context) waiter {
	return func(start func(done func(error))) error {
		_, err := task.Block(ctx, nil, errLate, task.NoValue(start))
		return err
	}
}
