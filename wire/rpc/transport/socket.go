package transport

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// A Socket is a connection with non-blocking I/O where possible. A system socket uses
// raw system calls, which lets the reader wait without a buffer and the writer send
// without waiting. A TLSConn encrypts first. Any other connection, such as one in
// memory, uses Read and Write.
type Socket struct {
	net.Conn
	raw          syscall.RawConn // nil unless Conn is a system socket
	tls          *TLSConn        // nil unless Conn is one
	writeTimeout time.Duration   // how long a write may make no progress

	// The write callback, bound once so that writes do not allocate, and its
	// arguments and results. They belong to the writer.
	onWrite func(fd uintptr) bool
	w       struct {
		bufs  [][]byte // the bytes to write; if empty, sendfile uses file, off and len
		file  uintptr
		off   int64
		len   int
		more  bool // more bytes follow at once (MSG_MORE)
		block bool
		n     int
		err   error
	}
}

// maxBlockingWrite bounds one net.Conn.Write, in bytes, so that the write timeout
// applies to progress and not to a whole frame.
const maxBlockingWrite = 64 << 10

// NewSocket wraps c. A write fails after writeTimeout without progress.
func NewSocket(c net.Conn, writeTimeout time.Duration) *Socket {
	s := &Socket{Conn: c, writeTimeout: writeTimeout, raw: systemSocket(c)}
	s.tls, _ = c.(*TLSConn)
	s.onWrite = s.tryWrite
	return s
}

// TLS returns the encrypted connection, or nil if the socket is not encrypted.
func (s *Socket) TLS() *TLSConn { return s.tls }

// A tryWriter can write what fits at once, without blocking.
type tryWriter interface {
	TryWrite(p []byte) (n int, err error)
}

// A tryReader can read what is there, without blocking.
type tryReader interface {
	TryRead(p []byte) (n int, err error)
}

// write writes a prefix of bufs, which is not empty, and returns its length. With
// block it waits up to the write timeout to write at least one byte; without, 0 means
// that it would block. more means that further bytes follow at once.
func (s *Socket) write(bufs [][]byte, more, block bool) (int, error) {
	if s.raw != nil {
		s.w.bufs, s.w.more = bufs, more
		n, _, err := s.rawWrite(block)
		s.w.bufs = nil
		return n, err
	}
	if s.tls != nil {
		return s.tls.write(bufs, more, block)
	}
	if t, ok := s.Conn.(tryWriter); ok {
		if n, err := t.TryWrite(bufs[0]); n > 0 || err != nil || !block {
			return n, err
		}
	} else if !block {
		return 0, nil
	}
	if err := s.SetWriteDeadline(time.Now().Add(s.writeTimeout)); err != nil {
		return 0, err
	}
	return s.Conn.Write(bufs[0][:min(len(bufs[0]), maxBlockingWrite)])
}

// rawWrite performs the write in s.w. wait means that it did nothing because it
// would block and block is false.
func (s *Socket) rawWrite(block bool) (n int, wait bool, err error) {
	n, wait, err = s.rawWriteOnce(false)
	if !wait || !block {
		return n, wait, err
	}
	// Setting the deadline only now saves two timer changes on the writes that
	// do not block, which is nearly all.
	if err := s.SetWriteDeadline(time.Now().Add(s.writeTimeout)); err != nil {
		return 0, false, err
	}
	n, _, err = s.rawWriteOnce(true)
	if err == nil {
		err = s.SetWriteDeadline(time.Time{})
	}
	return n, false, err
}

// rawWriteOnce runs the write callback.
func (s *Socket) rawWriteOnce(block bool) (n int, wait bool, err error) {
	s.w.block, s.w.n, s.w.err = block, 0, nil
	if err := s.raw.Write(s.onWrite); err != nil {
		return 0, false, err
	}
	if s.w.err == errWouldBlock {
		return 0, true, nil
	}
	return s.w.n, false, s.w.err
}

// plainReadNow is readNow without a system socket. It reads only from a tryReader.
func (s *Socket) plainReadNow(p []byte) (int, error) {
	if t, ok := s.Conn.(tryReader); ok {
		return t.TryRead(p)
	}
	return 0, os.ErrDeadlineExceeded
}

// discard throws away what has arrived, without blocking.
func (s *Socket) discard() {
	var scratch [4 << 10]byte
	for range maxHandshake / len(scratch) {
		if n, _ := s.readNow(scratch[:]); n == 0 {
			return
		}
	}
}

// plainEnded is Ended without a system socket. It is false if Conn cannot tell.
func (s *Socket) plainEnded() bool {
	c, ok := s.Conn.(interface{ Ended() bool })
	return ok && c.Ended()
}

// EndReason returns why Ended is true: the peer's TLS alert, or io.EOF.
func (s *Socket) EndReason() error {
	if s.tls != nil && s.tls.endReason != nil {
		return s.tls.endReason
	}
	return io.EOF
}

// CloseWrite tells the peer that nothing more will come.
func (s *Socket) CloseWrite() {
	if c, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		c.CloseWrite()
	}
}

// Linger discards input until the peer closes or d has passed. Closing a socket with
// unread bytes resets it, and the peer could then lose responses it has not read.
func (s *Socket) Linger(d time.Duration) {
	s.SetReadDeadline(time.Now().Add(d))
	var scratch [512]byte
	for {
		if _, err := io.ReadFull(s.Conn, scratch[:]); err != nil {
			return
		}
	}
}

// PeerClosed reports, without blocking, whether the peer has closed or reset c, even
// if bytes remain to be read. It is false if c cannot tell.
func PeerClosed(c net.Conn) bool {
	switch c := c.(type) {
	case *Socket:
		if c.raw != nil {
			return hungUp(c.raw)
		}
		return PeerClosed(c.Conn)
	case *TLSConn:
		return PeerClosed(c.below)
	case *tls.Conn:
		return PeerClosed(c.NetConn())
	case interface{ PeerClosed() bool }:
		return c.PeerClosed()
	}
	raw := systemSocket(c)
	return raw != nil && hungUp(raw)
}
