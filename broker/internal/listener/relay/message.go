package relay

import (
	"fmt"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// An Identity is a caller that the sending broker has authenticated.
type Identity struct {
	Principal string // from Caller.Identity; empty on a broker without logins
	Addr      string // host:port
}

// ownIdentity is that of a broker. No client has it, since an address of one has a port.
var ownIdentity = Identity{Addr: "broker"}

// IsBroker reports whether the request is a broker's own.
func (i Identity) IsBroker() bool { return i == ownIdentity }

func identityOf(who *admission.Caller) Identity { return Identity{who.Identity(), who.Addr} }

// A Request is an encoded native request and its sender.
type Request struct {
	Identity
	API     wire.API
	Version wire.Version
	Body    []byte
}

// Message returns r as it goes to the peer listener.
func (r Request) Message() *wire.ManageRequest {
	b := wire.AppendString(wire.AppendString(nil, r.Principal), r.Addr)
	b = wire.Append16(wire.Append16(b, r.API), r.Version)
	return &wire.ManageRequest{Action: manageapi.Relay, Body: string(wire.AppendBytes(b, r.Body))}
}

// Parse decodes the body of a Manage request.
func Parse(body string) (Request, error) {
	in := wire.NewReader([]byte(body))
	r := Request{Identity{in.String(), in.String()}, wire.API(in.U16()), wire.Version(in.U16()), in.Bytes()}
	if err := in.Finish(); err != nil {
		return r, wire.Errorf(wire.CodeInvalidRequest, "relayed request: %v", err)
	}
	if !r.API.Supports(r.Version) {
		return r, wire.Errorf(wire.CodeUnsupportedVersion, "%v version %d cannot be relayed to this broker", r.API, r.Version)
	}
	return r, nil
}

// Call returns the call for a native handler. reply receives the response for the sender.
func (r Request) Call(reply func(wire.Message, error)) *rpc.Call {
	return rpc.NewCall(r.API, r.Version, r.Body, func(frame []byte, files []wire.FileRange) {
		whole, err := rpc.JoinResponse(frame, files)
		if err != nil {
			reply(nil, wire.Errorf(wire.CodeStorageError, "%v", err))
			return
		}
		defer whole.Release()
		reply(&wire.ManageResponse{Body: string(whole.B)}, nil)
	})
}

const addrFormat = "node:%d"

// Addr returns a broker's address in relayed responses, which a Dialer understands.
func Addr(node wire.NodeID) string { return fmt.Sprintf(addrFormat, node) }
