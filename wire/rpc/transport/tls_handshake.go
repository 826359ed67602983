package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// ErrNotTLS means that the server responded with something other than TLS.
var ErrNotTLS = errors.New("the server does not speak TLS at this address")

// ErrPlaintext means that the client did not start a TLS handshake.
var ErrPlaintext = errors.New("it does not speak TLS")

// MismatchTimeout is how long a peer whose handshake cannot succeed gets to send its
// first request, and then again to read the refusal.
const MismatchTimeout = 400 * time.Millisecond

// maxHandshake bounds the bytes that a peer may send in a handshake, inclusive. A
// certificate chain needs about a tenth of it.
const maxHandshake = 32 << 10

// newTLSConn wraps nc before its handshake. side is tls.Server or tls.Client.
func newTLSConn(nc net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, config *tls.Config, pool *mem.Pool, writeTimeout time.Duration, h *handshake) *TLSConn {
	c := &TLSConn{Conn: nc, below: NewSocket(nc, writeTimeout), pool: pool, handshake: h}
	c.tls = side(recordConn{nc, c}, config)
	return c
}

// ClientTLS performs the client's handshake on nc, which was dialled to addr, within
// ctx. After an error nc is closed.
func ClientTLS(ctx context.Context, nc net.Conn, addr string, config *tls.Config, pool *mem.Pool, writeTimeout time.Duration) (*TLSConn, error) {
	config = config.Clone()
	config.DynamicRecordSizingDisabled = true // a partial frame is useless, so small records gain nothing
	if config.ServerName == "" {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			config.ServerName = host
		}
	}
	c := newTLSConn(nc, tls.Client, config, pool, writeTimeout, &handshake{left: maxHandshake})
	err := c.tls.HandshakeContext(ctx)
	if err == nil {
		c.finishHandshake()
		return c, nil
	}
	c.below.discard() // otherwise Close resets the connection before the server reads the alert
	nc.Close()
	if _, no := errors.AsType[tls.RecordHeaderError](err); no {
		return nil, ErrNotTLS
	}
	return nil, fmt.Errorf("TLS handshake with %s: %w", addr, err)
}

// ServerTLS wraps an accepted connection. Its reader then calls ReadPreamble and
// Accept. slots bounds the handshakes that compute at once; with nil there is no bound.
func ServerTLS(nc net.Conn, config *tls.Config, pool *mem.Pool, writeTimeout time.Duration, slots *Slots) *TLSConn {
	return newTLSConn(nc, tls.Server, config, pool, writeTimeout, &handshake{left: maxHandshake, slots: slots})
}

// ReadPreamble reads just enough to tell whether the client speaks TLS.
func (c *TLSConn) ReadPreamble() ([]byte, error) {
	first := make([]byte, 0, 3)
	for {
		if _, known := BeginsTLS(first); known {
			return first, nil
		}
		n, err := readSome(c.Conn, first[len(first):cap(first)])
		if n == 0 {
			return nil, err
		}
		first = first[:len(first)+n]
	}
}

// Accept performs the server's handshake, given the result of ReadPreamble. A client
// that fails it gets time to read the alert. After ErrPlaintext nothing was written.
// deadline is that of the connection, or zero. Nothing is computed after it, or for
// a client that has left.
func (c *TLSConn) Accept(first []byte, deadline time.Time) error {
	if yes, _ := BeginsTLS(first); !yes {
		return ErrPlaintext
	}
	h := c.handshake
	h.first, h.left = first, h.left-len(first)
	h.deadline, h.unanswered = deadline, c.below
	h.slots.acquire()
	err := c.tls.Handshake()
	h.slots.release()
	if err == nil {
		c.finishHandshake()
	} else if !errors.Is(err, os.ErrDeadlineExceeded) {
		c.below.CloseWrite()
		c.below.Linger(MismatchTimeout)
	}
	return err
}

func (c *TLSConn) finishHandshake() {
	c.handshake = nil
	c.ready.Store(true)
}

// BeginsTLS reports whether a stream that starts with p is TLS. known is false if p is
// too short. No valid first frame looks like TLS: it would be at least 64 KiB long.
func BeginsTLS(p []byte) (yes, known bool) {
	switch {
	case len(p) > 0 && p[0] != 22, len(p) > 1 && p[1] != 3, len(p) > 2 && p[2] == 0:
		return false, true
	}
	return len(p) > 2, len(p) > 2
}

// A handshake limits the bytes and the CPU that one TLS handshake uses.
type handshake struct {
	first      []byte    // the part of the preamble that TLS has not read yet
	left       int       // bytes that the peer may still send
	slots      *Slots    // shared by a server's handshakes; may be nil
	deadline   time.Time // of a server's handshake; may be zero
	unanswered net.Conn  // of a server's handshake, until its first write
}

// read hands the peer's bytes to TLS.
func (h *handshake) read(from io.Reader, p []byte) (n int, err error) {
	if len(h.first) > 0 {
		n = copy(p, h.first)
		h.first = h.first[n:]
		return n, nil
	}
	if h.left <= 0 {
		return 0, fmt.Errorf("%w: a handshake of more than %d bytes", wire.ErrCorrupt, maxHandshake)
	}
	h.slots.release()
	n, err = from.Read(p[:min(len(p), h.left)])
	h.slots.acquire()
	h.left -= n
	switch {
	case !h.deadline.IsZero() && time.Now().After(h.deadline):
		return 0, os.ErrDeadlineExceeded
	case h.unanswered != nil && PeerClosed(h.unanswered): // a later close may follow requests that still count
		return 0, io.EOF
	}
	return n, err
}

// write hands bytes of TLS to the peer.
func (h *handshake) write(to io.Writer, p []byte) (n int, err error) {
	h.unanswered = nil
	h.slots.release()
	defer h.slots.acquire()
	return to.Write(p)
}
