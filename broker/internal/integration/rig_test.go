package integration

import (
	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// callAsPeer sends b a request as another broker does.
func callAsPeer(b *broker.Broker, req, resp wire.Message) error {
	done := make(chan error, 1)
	rpc.CallLocal(b.ServePeerCall, req, resp, func(_ *mem.Buf, err error) { done <- err })
	return <-done
}

// submitCommand commits a command without the checks of a listener.
func submitCommand(controller *broker.Broker, cmd coord.Command) error {
	return callAsPeer(controller, &peer.CommandRequest{Command: coord.AppendCommand(nil, cmd)}, new(peer.CommandResponse))
}
