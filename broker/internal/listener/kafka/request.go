package kafka

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A request is the request that a connection is serving, and what every handler does with
// one: authorize it, resolve its names, and wait for the broker.
type request struct {
	*lifetime
	listener *Listener
	unserved *notices
	node     wire.NodeID
	now      func() mem.Now
	image    func() *coord.Image
	log      *slog.Logger
	newID    func() wire.UUID

	socket    net.Conn
	gone      bool              // peerClosed has returned true
	caller    *admission.Caller // nil until the client is identified
	software  string            // name and version, from ApiVersions
	mechanism string            // of its SASL login

	// These change with each request.
	header    protocol.Header
	body      []byte
	ops       ops.Call
	confirmed bool // it has called confirm
	watch     stopwatch
}

func (rq *request) decode(req any) error {
	return rq.decodeError(protocol.Decode(rq.body, req, rq.header.Format()))
}

// decodeError turns a decoder's error, if any, into the reason for closing the connection.
func (rq *request) decodeError(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %s version %d: %w", errProtocol, protocol.APIs[rq.header.Key].Name, rq.header.Version, err)
	}
	return nil
}

var errClosed = ops.ErrStopped

// await starts an operation and waits for its callback.
func await[T any](rq *request, start func(done func(T, error))) (T, error) {
	return task.Block(rq.closed, rq.simulator, errClosed, start)
}

// wait is await for an operation without a result.
func (rq *request) wait(start func(done func(error))) error {
	_, err := await(rq, task.NoValue(start))
	return err
}

func (rq *request) peerClosed() bool {
	rq.gone = rq.gone || transport.PeerClosed(rq.socket)
	return rq.gone
}

// pauseWhileConnected is pause, but also returns false once the client has gone.
func (rq *request) pauseWhileConnected(d time.Duration) bool {
	for ; d > 0; d -= time.Second {
		if !rq.pause(min(d, time.Second)) || rq.peerClosed() {
			return false
		}
	}
	return true
}

// maxAdminWait bounds an administrative request's wait, to less than the time-outs of clients.
const maxAdminWait = 20 * time.Second

func adminDeadline(timeout time.Duration) time.Time {
	return time.Now().Add(min(timeout, maxAdminWait))
}

// pollUntil reports whether a condition came to hold in time.
func (rq *request) pollUntil(deadline time.Time, holds func() bool) bool {
	for !holds() {
		if time.Now().After(deadline) || !rq.pauseWhileConnected(50*time.Millisecond) {
			return false
		}
	}
	return true
}

// ask runs the operation of a native request. Authorize it first, so that a denial has
// Kafka's code for its resource.
func ask[Response wire.Message](rq *request, req wire.Message) (Response, error) {
	m, err := rq.ops.Serve(req)
	resp, _ := m.(Response) // it may be missing after an error
	return resp, err
}

// call is ask for an operation without a result.
func (rq *request) call(req wire.Message) error {
	_, err := ask[wire.Message](rq, req)
	return err
}

// change is call for an operation that Kafka's clients send to the controller.
func (rq *request) change(req wire.Message) error { return controllerError(rq.call(req)) }

func controllerError(err error) error {
	if errors.Is(err, wire.CodeNotLeader) { // an election; nothing was changed
		return errorf(protocol.NotController, "%s", message(err))
	}
	return err
}

// listenerName returns the name of the listener as Kafka spells it. The default one goes by its security protocol.
func (rq *request) listenerName() string {
	if name := rq.listener.name; name != coord.DefaultKafkaListener {
		return strings.ToUpper(name)
	}
	name := "PLAINTEXT"
	if rq.caller.Encrypted {
		name = "SSL"
	}
	if rq.mechanism != "" {
		name = "SASL_" + name
	}
	return name
}
