//go:build !linux

package transport

import (
	"errors"
	"net"
	"syscall"
)

// errWouldBlock says that a system call has to wait.
var errWouldBlock = errors.New("would block")

// systemSocket returns nil: every connection goes through Read and Write.
func systemSocket(net.Conn) syscall.RawConn { return nil }

func (r *FrameReader) tryRead(uintptr) bool { return true }

func (s *Socket) tryWrite(uintptr) bool { return true }

// Ended reports whether the peer has closed and nothing is left to read.
func (s *Socket) Ended() bool { return s.plainEnded() }

func (s *Socket) readNow(p []byte) (int, error) { return s.plainReadNow(p) }

func hungUp(syscall.RawConn) bool { return false }
