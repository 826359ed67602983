package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// TLSChunk is how many bytes are encrypted at a time. With the overhead of its four
// records it fits a buffer of 64 KiB.
const TLSChunk = 64<<10 - 256

// maxCiphertext bounds the queued ciphertext, in bytes: one chunk, what was held back
// before it, and TLS's own replies, of which a peer can request any number.
const maxCiphertext = 128 << 10

// maxRecord is the most plaintext that a TLS record holds, in bytes.
const maxRecord = 16 << 10

// minBuf is the smallest buffer for ciphertext.
const minBuf = 512

// A TLSConn is an encrypted connection with non-blocking writes. A *tls.Conn is
// unusable after a write times out, so here it encrypts into memory, and the
// ciphertext is then written like any other bytes.
//
// It encrypts one chunk, and reports those bytes as written only when all of their
// ciphertext is sent. Until then the writer must retry with the same bytes.
type TLSConn struct {
	net.Conn          // the underlying connection, for addresses and deadlines
	below     *Socket // the same, for I/O
	tls       *tls.Conn
	pool      *mem.Pool
	handshake *handshake  // nil once it has succeeded; until then there is no other I/O
	ready     atomic.Bool // handshake is nil; for Close

	// These belong to the reader.
	nowait       bool    // reads must not block
	bufferedOnly bool    // reads must not reach the socket
	peeked       [1]byte // read by Ended, if hasPeeked
	hasPeeked    bool
	endReason    error // the read error that Ended found

	// These belong to the writer, which holds sending. Close only tries that lock:
	// closing the underlying connection wakes a blocked writer.
	sending    sync.Mutex
	out        *mem.Buf  // ciphertext being sent
	off        int       // bytes of out already sent
	unreported int       // plaintext bytes in out and queued not yet reported as written
	partlySent bool      // some of those may have been sent
	one        [1][]byte // scratch for a write
	closed     bool

	// Both add ciphertext, because TLS replies to some records as it reads them.
	mu          sync.Mutex
	queued      *mem.Buf // ciphertext that follows out; may be nil
	queueClosed bool
}

// State returns the result of the handshake.
func (c *TLSConn) State() tls.ConnectionState { return c.tls.ConnectionState() }

// Underlying returns the unencrypted socket, for refusing a peer after ErrPlaintext.
func (c *TLSConn) Underlying() *Socket { return c.below }

// A recordConn is the connection that the *tls.Conn sees. It reads from the underlying
// connection and, after the handshake, writes to memory.
type recordConn struct {
	net.Conn
	c *TLSConn
}

func (r recordConn) Read(p []byte) (int, error) {
	c := r.c
	switch {
	case c.handshake != nil:
		return c.handshake.read(r.Conn, p)
	case c.bufferedOnly:
		return 0, os.ErrDeadlineExceeded
	case c.nowait:
		return c.below.readNow(p)
	}
	return r.Conn.Read(p)
}

// Write queues ciphertext, on the writer's or the reader's goroutine.
func (r recordConn) Write(p []byte) (int, error) {
	c := r.c
	if c.handshake != nil {
		return c.handshake.write(r.Conn, p)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.queueClosed:
		return 0, net.ErrClosed
	case c.queued == nil:
		c.queued = c.pool.Get(max(len(p), minBuf))
		c.queued.B = c.queued.B[:0]
	case len(c.queued.B)+len(p) > maxCiphertext:
		return 0, fmt.Errorf("%d bytes of ciphertext wait to be sent", len(c.queued.B))
	case len(c.queued.B)+len(p) > cap(c.queued.B):
		c.grow(len(c.queued.B) + len(p))
	}
	c.queued.B = append(c.queued.B, p...)
	return len(p), nil
}

// A *tls.Conn sets deadlines only for its closing alert, which goes to memory.
func (recordConn) SetDeadline(time.Time) error { return nil }

func (recordConn) SetWriteDeadline(time.Time) error { return nil }

// grow moves the ciphertext to a buffer for n bytes; c.mu is held.
func (c *TLSConn) grow(n int) {
	b := c.pool.Get(n)
	b.B = append(b.B[:0], c.queued.B...)
	c.queued.Release()
	c.queued = b
}

// Read decrypts what has arrived.
func (c *TLSConn) Read(p []byte) (int, error) {
	if c.hasPeeked && len(p) > 0 {
		c.hasPeeked = false
		p[0] = c.peeked[0]
		return 1, nil
	}
	n, err := c.tls.Read(p)
	// A *tls.Conn returns one record at a time. Taking the others that it has received lets
	// pipelined requests share a round. It repeats any real error in the next Read.
	c.bufferedOnly = true
	for more := n; err == nil && more > 0 && n < len(p); n += more {
		more, _ = c.tls.Read(p[n:])
	}
	c.bufferedOnly = false
	return n, err
}

// Ended is Socket.Ended for the decrypted stream. Only the reader calls it.
func (c *TLSConn) Ended() bool {
	if c.hasPeeked {
		return false
	}
	c.nowait = true
	n, err := c.tls.Read(c.peeked[:])
	c.nowait = false
	c.hasPeeked = n > 0
	if n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	c.endReason = err
	return true
}

// Write sends all of p, and may block.
func (c *TLSConn) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var m int
		m, err = c.write([][]byte{p[n:]}, false, true)
		n += m
	}
	return n, err
}

// write is Socket.write. With more, a short write is held back to go with the next.
func (c *TLSConn) write(bufs [][]byte, more, block bool) (int, error) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if c.unreported == 0 {
		if err := c.encryptChunk(bufs); err != nil {
			return 0, err
		}
	}
	if n := c.unreported; more && n < TLSChunk/4 {
		c.unreported = 0
		return n, nil
	}
	return c.send(block)
}

// writeRange is write for the left bytes at position off of f. Only the ciphertext
// stays in memory while the peer is slow.
func (c *TLSConn) writeRange(f *wire.FileRange, off, left int64, block bool) (int, error) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if c.unreported == 0 {
		if err := c.encryptRange(f, off, left); err != nil {
			return 0, err
		}
	}
	return c.send(block)
}

// encryptRange reads and encrypts the next part of a file range.
func (c *TLSConn) encryptRange(f *wire.FileRange, off, left int64) error {
	b := c.pool.Get(int(min(left, TLSChunk)))
	defer b.Release()
	if err := readRange(f, off, b.B); err != nil {
		return err
	}
	return c.encrypt(b.B)
}

// encryptChunk encrypts up to TLSChunk bytes from the front of bufs. Neighbours share
// records, and only the bytes of shared records are copied.
func (c *TLSConn) encryptChunk(bufs [][]byte) error {
	if len(bufs) == 1 {
		return c.encrypt(bufs[0][:min(len(bufs[0]), TLSChunk)])
	}
	buf := c.pool.Get(maxRecord)
	defer buf.Release()
	shared := buf.B[:0]
	for _, b := range bufs {
		b = b[:min(len(b), TLSChunk-c.unreported-len(shared))]
		for len(shared)+len(b) >= maxRecord {
			record := b[:maxRecord-len(shared)]
			b = b[len(record):]
			if len(shared) > 0 {
				record = append(shared, record...)
				shared = shared[:0]
			}
			if err := c.encrypt(record); err != nil {
				return err
			}
		}
		shared = append(shared, b...)
	}
	return c.encrypt(shared)
}

// encrypt queues the ciphertext of p.
func (c *TLSConn) encrypt(p []byte) error {
	if c.closed {
		return net.ErrClosed
	}
	c.unreported += len(p)
	_, err := c.tls.Write(p)
	return err
}

// send flushes, and returns the plaintext bytes now to be reported as written.
// Without block, 0 means that it would block.
func (c *TLSConn) send(block bool) (int, error) {
	if done, err := c.flush(block); !done {
		return 0, err
	}
	n := c.unreported
	c.unreported, c.partlySent = 0, false
	return n, nil
}

// flush writes the ciphertext. done means that none is left.
func (c *TLSConn) flush(block bool) (done bool, err error) {
	for c.next() {
		c.one[0] = c.out.B[c.off:]
		n, err := c.below.write(c.one[:], false, block)
		c.one[0] = nil
		if err != nil {
			c.drop()
			return false, err
		}
		if n == 0 {
			return false, nil
		}
		c.off += n
		c.partlySent = c.unreported > 0
	}
	if c.closed {
		return false, net.ErrClosed
	}
	return true, nil
}

// next reports whether there is ciphertext to send.
func (c *TLSConn) next() bool {
	if c.out != nil && c.off == len(c.out.B) {
		c.out.Release()
		c.out = nil
	}
	if c.out == nil {
		c.mu.Lock()
		c.out, c.off, c.queued = c.queued, 0, nil
		c.mu.Unlock()
	}
	return c.out != nil
}

// drop releases the unsent ciphertext and refuses any more.
func (c *TLSConn) drop() {
	c.closed = true
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueClosed = true
	for _, b := range []**mem.Buf{&c.out, &c.queued} {
		if *b != nil {
			(*b).Release()
			*b = nil
		}
	}
}

// CloseWrite sends the closing alert and shuts down the sending side. All earlier
// writes must be complete.
func (c *TLSConn) CloseWrite() error {
	c.sending.Lock()
	defer c.sending.Unlock()
	if err := c.tls.CloseWrite(); err != nil {
		return err
	}
	_, err := c.flush(false)
	c.below.CloseWrite()
	return err
}

// Close closes the connection, after the closing alert if that does not block. Any
// goroutine may call it.
func (c *TLSConn) Close() error {
	if c.sending.TryLock() {
		if c.ready.Load() && !c.closed {
			c.tls.CloseWrite()
			c.flush(false)
			c.drop()
		}
		c.sending.Unlock()
	}
	return c.Conn.Close()
}
