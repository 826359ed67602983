package rpc

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/teralog/teralog/internal/text/wiretext"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// errSpokeTLS means that a client began a TLS handshake on a plaintext listener.
var errSpokeTLS = errors.New("it speaks TLS")

// ServeTLS is Serve for encrypted connections. Each has the configuration that
// config returned when it was accepted, so a change does not affect open
// connections. Session tickets are valid only with the configuration that
// issued them.
func (s *Server) ServeTLS(ln net.Listener, config func() *tls.Config) error {
	return s.ServeTLSFor(ln, nil, config)
}

// ServeTLSFor is ServeTLS for the clients of one owner, whom Session is told.
func (s *Server) ServeTLSFor(ln net.Listener, owner any, config func() *tls.Config) error {
	return s.serve(ln, owner, func(nc net.Conn) net.Conn {
		return transport.ServerTLS(nc, config(), s.replies, s.SendTimeout, s.handshakes)
	})
}

// handshakeTLS does the handshake of an encrypted connection, within the time of Hello.
func (c *serverConn) handshakeTLS() error {
	s, t := c.server, c.sock.TLS()
	if err := c.setDeadline(); err != nil {
		return net.ErrClosed
	}
	t.SetWriteDeadline(c.deadline)
	first, err := t.ReadPreamble()
	if err != nil {
		return err // not counted: port probes send nothing
	}
	if err = t.Accept(first, c.deadline); err == nil {
		s.count.handshakes.Add(1)
		return t.SetWriteDeadline(time.Time{})
	}
	if err == transport.ErrPlaintext {
		refusePlain(t.Underlying(), first)
	}
	s.count.badHandshakes.Add(1)
	// A client that asks several brokers hangs up on the slower ones. One that objects sends an alert.
	hungUp := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	if !c.isDraining() && !hungUp {
		s.unfit("tls", c.remote(), err)
	}
	return fmt.Errorf("TLS handshake: %w", err)
}

// unfit reports a connection that began in the wrong protocol.
func (s *Server) unfit(reason, remote string, err error) {
	if s.Unfit != nil {
		s.Unfit(reason, remote, err)
	}
}

// refusePlain responds to a plaintext Hello in plaintext, so that the client can
// report the cause.
func refusePlain(sock *transport.Socket, first []byte) {
	sock.SetDeadline(time.Now().Add(transport.MismatchTimeout))
	head := make([]byte, requestLen)
	_, err := io.ReadFull(sock, head[copy(head, first):])
	if h := parseRequestHeader(head); err == nil && h.api == wire.APIHello {
		sock.Write(refusal(h.correlation, wiretext.TLSOnly))
	}
	sock.CloseWrite()
	sock.Linger(transport.MismatchTimeout)
}

// refusal returns a whole response frame that says UNSUPPORTED.
func refusal(correlation uint32, message string) []byte {
	b := wire.AppendText(make([]byte, responseLen), message)
	putResponseHeader(b, responseHeader{correlation: correlation, code: wire.CodeUnsupported}, 0)
	return b
}
