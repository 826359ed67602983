package transport

import (
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// errWouldBlock says that a system call has to wait.
const errWouldBlock = unix.EAGAIN

// systemSocket returns the raw form of a TCP or local stream socket, nil of
// anything else.
func systemSocket(c net.Conn) syscall.RawConn {
	switch c := c.(type) {
	case *net.TCPConn:
		raw, _ := c.SyscallConn()
		return raw
	case *net.UnixConn:
		raw, _ := c.SyscallConn()
		return raw
	}
	return nil
}

// tryRead reads once without blocking. If nothing has arrived it releases an
// empty buffer, so that idle connections hold none.
func (r *FrameReader) tryRead(fd uintptr) (done bool) {
	r.setLowat(fd, r.wantLowat)
	for {
		n, err := unix.Read(int(fd), r.space())
		switch {
		case err == unix.EINTR:
			continue
		case err == unix.EAGAIN:
			if r.Buffered() == 0 {
				r.Release()
			}
			return r.noWait
		case err != nil:
			r.err = os.NewSyscallError("read", err)
		case n == 0:
			r.err = io.EOF
		default:
			r.n = n
		}
		return true
	}
}

// setLowat sets SO_RCVLOWAT if it differs. A failure only means smaller reads.
func (r *FrameReader) setLowat(fd uintptr, n int) {
	if n != r.lowat {
		unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, n)
		r.lowat = n
	}
}

// tryWrite writes or sends once, without blocking unless s.w.block.
func (s *Socket) tryWrite(fd uintptr) (done bool) {
	w := &s.w
	for {
		switch {
		case len(w.bufs) == 0:
			off := w.off
			w.n, w.err = unix.Sendfile(int(fd), int(w.file), &off, w.len)
		case len(w.bufs) == 1:
			flags := unix.MSG_NOSIGNAL
			if w.more {
				flags |= unix.MSG_MORE
			}
			w.n, w.err = unix.SendmsgN(int(fd), w.bufs[0], nil, nil, flags)
		case w.more:
			w.n, w.err = unix.SendmsgBuffers(int(fd), w.bufs, nil, nil, unix.MSG_NOSIGNAL|unix.MSG_MORE)
		default:
			w.n, w.err = unix.Writev(int(fd), w.bufs)
		}
		if w.err != unix.EINTR {
			break
		}
	}
	w.n = max(w.n, 0)
	return w.err != unix.EAGAIN || !w.block
}

// Ended reports whether the peer has ended the connection and nothing is left
// to read. It does not block.
func (s *Socket) Ended() bool {
	if s.raw == nil {
		return s.plainEnded()
	}
	var n int
	var err error
	var one [1]byte
	// Control, unlike Read, ignores an expired deadline.
	if s.raw.Control(func(fd uintptr) {
		n, _, err = unix.Recvfrom(int(fd), one[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
	}) != nil {
		return true
	}
	return n <= 0 && err != unix.EAGAIN && err != unix.EINTR
}

// readNow reads without blocking. If nothing has arrived, the error is
// os.ErrDeadlineExceeded.
func (s *Socket) readNow(p []byte) (n int, err error) {
	if s.raw == nil {
		return s.plainReadNow(p)
	}
	if closed := s.raw.Control(func(fd uintptr) {
		n, _, err = unix.Recvfrom(int(fd), p, unix.MSG_DONTWAIT)
	}); closed != nil {
		return 0, closed
	}
	switch {
	case err == unix.EAGAIN || err == unix.EINTR:
		return 0, os.ErrDeadlineExceeded
	case err != nil:
		return 0, os.NewSyscallError("recvfrom", err)
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

// hungUp reports whether the socket has received a FIN or a reset, or is closed.
func hungUp(raw syscall.RawConn) bool {
	poll := [1]unix.PollFd{{Events: unix.POLLRDHUP}} // POLLHUP and POLLERR are implied
	err := raw.Control(func(fd uintptr) {
		poll[0].Fd = int32(fd)
		unix.Poll(poll[:], 0) // a failure reports no events
	})
	return err != nil || poll[0].Revents != 0
}
