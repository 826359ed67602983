package relay

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// Frames begin as follows; see docs/reference/protocol.md.
//
//	request   | size u32 | api u16 | version u16 | correlation u32 | flags u32 |
//	response  | size u32 | correlation u32 | …
const sizeBytes, headerBytes = 4, 16

// maxFrame leaves space for the identity within a frame of the peer listener.
const maxFrame = rpc.MaxFrame - 8<<10

// A Dialer gives a client in-memory connections whose requests are relayed as one
// caller. Requests without a response, such as a produce with acks=0, are not supported.
type Dialer struct {
	relay Relay
	as    Identity

	changes atomic.Int64 // see Changes
}

// Dialer returns the dialer of a caller.
func (r Relay) Dialer(who *admission.Caller) *Dialer { return &Dialer{relay: r, as: identityOf(who)} }

// changingAPIs are the requests by which actions change something.
var changingAPIs = []wire.API{
	wire.APIProduce, wire.APISchedule, wire.APICancelDelay, wire.APICancelKeys,
	wire.APICreateTopic, wire.APIAlterTopic, wire.APIOffsetCommit, wire.APIEndTxn,
}

// Changes counts the requests of changingAPIs that have succeeded or may have. The client's
// error does not tell this: it may come from a later step, or from the retry of a request
// whose response was lost.
func (d *Dialer) Changes() int64 { return d.changes.Load() }

// RelaysLogin tells the client that its connections need no login.
func (*Dialer) RelaysLogin() {}

// DialContext implements wire.Dialer for the addresses of Addr.
func (d *Dialer) DialContext(_ context.Context, _, addr string) (net.Conn, error) {
	var node wire.NodeID
	if _, err := fmt.Sscanf(addr, addrFormat, &node); err != nil {
		return nil, fmt.Errorf("%q is not the address of a relayed broker", addr)
	}
	near, far := net.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	go d.serve(ctx, far, node)
	return &conn{near, cancel}, nil
}

// A conn ends the wait for a response when it is closed.
type conn struct {
	net.Conn
	cancel context.CancelFunc
}

func (c *conn) Close() error {
	defer c.cancel()
	return c.Conn.Close()
}

// maxCancellations bounds the cancellations that a connection relays at a time.
const maxCancellations = 64

// serve relays one request at a time, which keeps a producer's batches in order. Only cancellations of
// single delayed records overlap, since an action sends thousands and each waits for a commit.
func (d *Dialer) serve(ctx context.Context, c net.Conn, node wire.NodeID) {
	defer c.Close()
	le, head := binary.LittleEndian, make([]byte, headerBytes)
	cancellations := make(chan struct{}, maxCancellations)
	for {
		if _, err := io.ReadFull(c, head); err != nil {
			return
		}
		body := make([]byte, le.Uint32(head)+sizeBytes-headerBytes)
		if _, err := io.ReadFull(c, body); err != nil {
			return
		}
		req, correlation := Request{d.as, wire.API(le.Uint16(head[4:])), wire.Version(le.Uint16(head[6:])), body}, le.Uint32(head[8:])
		relay := func() {
			frame := d.respond(ctx, node, req)
			le.PutUint32(frame[4:], correlation)
			_, _ = c.Write(frame) // a pipe does not interleave writes, and the next read sees that it has closed
		}
		if req.API != wire.APICancelDelay {
			relay()
			continue
		}
		cancellations <- struct{}{}
		go func() {
			relay()
			<-cancellations
		}()
	}
}

func (d *Dialer) respond(ctx context.Context, node wire.NodeID, req Request) (frame []byte) {
	local := func() *rpc.Call {
		return rpc.NewCall(req.API, req.Version, nil, func(b []byte, _ []wire.FileRange) { frame = bytes.Clone(b) })
	}
	if req.API == wire.APIHello {
		hello := d.relay.Node.Hello()
		hello.Node, hello.APIs, hello.MaxFrame = node, wire.APIs(), maxFrame
		for i := range hello.APIs {
			a := &hello.APIs[i]
			a.Max = min(a.Max, d.relay.version(a.API, node))
		}
		local().Reply(&hello)
		return frame
	}
	changing := slices.Contains(changingAPIs, req.API)
	if changing {
		d.changes.Add(1) // first, since the client may give up before the response
	}
	frame, err := d.relay.send(waitUntil(ctx), node, req)
	if err != nil {
		local().ReplyError(err)
	}
	if changing && refused(req, frame) {
		d.changes.Add(-1)
	}
	return frame
}

// refused reports whether a response proves that its request has had no effect.
func refused(req Request, frame []byte) bool {
	resp := req.API.NewResponse()
	if err := rpc.DecodeResponse(frame, resp, req.Version); err != nil {
		return wire.CodeOf(err).Definite()
	}
	produced, ok := resp.(*wire.ProduceResponse)
	return ok && !slices.ContainsFunc(produced.Results, func(r wire.ProduceResult) bool { return !r.Code.Definite() })
}
