package transport

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/teralog/teralog/wire"
)

// A sysFile is a wire.FileRange's reader that is a file of the system.
type sysFile interface{ SysFd() uintptr }

// sendFile sends up to n bytes of f, after the first done, from the page cache. It
// passes an explicit offset because connections share the descriptor. ok is false,
// and nothing is sent, if f or the socket does not support sendfile. wait means that
// nothing was sent because it would block and block is false.
//
// The descriptor comes from an open file that f.R keeps open until f.Done;
// f.R must stay reachable meanwhile, else the collector may close the file
// while its number is in use.
func (s *Socket) sendFile(f *wire.FileRange, done int64, n int, block bool) (sent int, ok, wait bool, err error) {
	file, isFile := f.R.(sysFile)
	if s.raw == nil || !isFile {
		return 0, false, false, nil
	}
	s.w.bufs, s.w.file, s.w.off, s.w.len = nil, file.SysFd(), f.Off+done, n
	sent, wait, err = s.rawWrite(block)
	runtime.KeepAlive(f.R)
	if sent == 0 && (errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS)) {
		return 0, false, false, nil // a file system without it
	}
	if err != nil {
		return sent, true, wait, fmt.Errorf("sendfile: %w", err)
	}
	return sent, true, wait, nil
}

// Cork holds back partial packets while on, so that the headers between file ranges do
// not travel alone. It requires CanSendfile. A failure costs only speed.
func (s *Socket) Cork(on bool) {
	value := 0
	if on {
		value = 1
	}
	s.raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, value) })
}
