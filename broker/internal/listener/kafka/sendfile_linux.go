package kafka

import (
	"io"
	"net"
	"syscall"
)

// A fileSender sends parts of files from the page cache to a TCP socket.
type fileSender struct{ raw syscall.RawConn }

// newFileSender returns nil if the connection cannot take sendfile.
func newFileSender(c net.Conn) *fileSender {
	if tcp, ok := c.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			return &fileSender{raw}
		}
	}
	return nil
}

// cork holds back partial packets while on, so that batch headers do not travel
// alone. A failure costs only speed.
func (s *fileSender) cork(on bool) {
	value := 0
	if on {
		value = 1
	}
	s.raw.Control(func(socket uintptr) { syscall.SetsockoptInt(int(socket), syscall.IPPROTO_TCP, syscall.TCP_CORK, value) })
}

// send returns how many of the n bytes at off it sent. It sends fewer without
// an error if the file system lacks sendfile.
func (s *fileSender) send(file uintptr, off, n int64) (sent int64, err error) {
	waitErr := s.raw.Write(func(socket uintptr) (done bool) {
		for sent < n && err == nil {
			switch k, e := syscall.Sendfile(int(socket), int(file), &off, int(n-sent)); {
			case e == syscall.EINTR:
			case e == syscall.EAGAIN:
				return false
			case e == syscall.EINVAL || e == syscall.ENOSYS:
				return true
			case e != nil:
				err = e
			case k == 0:
				err = io.ErrUnexpectedEOF
			default:
				sent += int64(k)
			}
		}
		return true
	})
	if waitErr != nil {
		return sent, waitErr
	}
	return sent, err
}
