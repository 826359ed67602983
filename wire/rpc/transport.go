package rpc

import (
	"context"
	"errors"
	"net"
	"os"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// This file connects Conn, serverConn and Call to package transport. The adapter
// types keep its interfaces' methods out of the exported API.

// dialTLS encrypts a connection that was dialled to addr; ctx bounds the handshake.
func dialTLS(ctx context.Context, nc net.Conn, addr string, o DialOptions) (*transport.TLSConn, error) {
	c, err := transport.ClientTLS(ctx, nc, addr, o.TLS, o.Pool, o.SendTimeout)
	if err == transport.ErrNotTLS {
		return nil, wire.Errorf(wire.CodeUnsupported, "%v", err)
	}
	return c, err
}

// A connObserver is a Conn as the transport.Observer of its send queue.
type connObserver Conn

func (o *connObserver) Sent(m *transport.Message) {
	if m.OneWay {
		(*Conn)(o).endOneWay(m.ID)
	}
}

func (o *connObserver) SendFailed(err error) { (*Conn)(o).fail(err) }

// Sent implements transport.Observer.
func (c *serverConn) Sent(m *transport.Message) {
	c.server.times.sent(m.ReadyAt)
	c.ended(m.Responses)
}

// SendFailed implements transport.Observer.
func (c *serverConn) SendFailed(err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.server.count.timeouts.Add(1)
	}
	c.cut(err)
}

// A callRef keeps a Call from being reused while its file ranges are being sent.
type callRef Call

func (r *callRef) Release() { (*Call)(r).unref() }

// attachFiles makes m send fs, from a copy in the call's reusable array.
func (c *Call) attachFiles(m *transport.Message, fs []wire.FileRange) {
	c.files = append(c.files[:0], fs...)
	m.Files, m.FilesOwner = c.files, (*callRef)(c)
	c.refs.Add(1)
}
