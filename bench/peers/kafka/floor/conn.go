package main

import (
	"encoding/binary"
	"net"
	"syscall"
)

// sizeBytes is the length of the size that precedes each frame.
const sizeBytes = 4

// A conn is a blocking socket with its buffers. It belongs to the broker's loop.
type conn struct {
	fd       int
	in       []byte
	received int      // bytes at the start of in, of an incomplete frame
	out      []byte   // frames that wait for flush
	session  *session // nil until the first fetch
}

// newConn takes a socket out of Go's poller, and closes the original.
func newConn(socket *net.TCPConn) *conn {
	c := &conn{in: make([]byte, 256<<10)}
	check(socket.SetWriteBuffer(8 << 20)) // so that flush rarely blocks
	check(must(socket.SyscallConn()).Control(func(fd uintptr) { c.fd = must(syscall.Dup(int(fd))) }))
	check(socket.Close())
	check(syscall.SetNonblock(c.fd, false))
	return c
}

// receive reads once, and passes each whole frame to handle. It returns false if the peer has gone.
func (c *conn) receive(handle func(*conn, []byte)) bool {
	n, _ := syscall.Read(c.fd, c.in[c.received:])
	if n <= 0 {
		return false
	}
	rest := c.in[:c.received+n]
	for len(rest) >= sizeBytes {
		end := sizeBytes + int(binary.BigEndian.Uint32(rest))
		if len(rest) < end {
			break
		}
		handle(c, rest[sizeBytes:end])
		rest = rest[end:]
	}
	c.received = copy(c.in, rest)
	if c.received == len(c.in) {
		c.in = append(c.in, make([]byte, len(c.in))...)
	}
	return true
}

// beginFrame starts a frame. The caller appends its body to out, and passes start to endFrame.
func (c *conn) beginFrame() (start int) {
	c.out = binary.BigEndian.AppendUint32(c.out, 0)
	return len(c.out)
}

func (c *conn) endFrame(start int) {
	binary.BigEndian.PutUint32(c.out[start-sizeBytes:], uint32(len(c.out)-start))
}

// flush sends the output, or drops it if the peer has gone.
func (c *conn) flush() {
	for out := c.out; len(out) > 0; {
		n, err := syscall.SendmsgN(c.fd, out, nil, nil, syscall.MSG_NOSIGNAL)
		if err != nil && err != syscall.EINTR {
			break
		}
		out = out[max(n, 0):]
	}
	c.out = c.out[:0]
}
