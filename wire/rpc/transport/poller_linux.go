package transport

import (
	"cmp"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// A poller is a level-triggered epoll instance. It waits in the Go runtime's own
// poller, so it occupies no thread.
type poller struct {
	file *os.File
	raw  syscall.RawConn

	// These belong to the caller of wait.
	onReady func(fd uintptr) bool // poll, bound once
	events  [maxRound]unix.EpollEvent
	n       int
	err     error
}

func newPoller() (*poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(fd, true); err != nil { // which makes NewFile register it
		unix.Close(fd)
		return nil, err
	}
	p := &poller{file: os.NewFile(uintptr(fd), "epoll")}
	p.onReady = p.poll
	p.raw, err = p.file.SyscallConn()
	return p, err
}

func (p *poller) add(s *Socket, id int32) error { return p.control(unix.EPOLL_CTL_ADD, s, id) }

// remove fails only for a closed socket, which the kernel has removed.
func (p *poller) remove(s *Socket) { p.control(unix.EPOLL_CTL_DEL, s, 0) }

func (p *poller) control(op int, s *Socket, id int32) error {
	var socketErr, err error
	pollerErr := p.raw.Control(func(poller uintptr) {
		socketErr = s.raw.Control(func(socket uintptr) {
			err = unix.EpollCtl(int(poller), op, int(socket), &unix.EpollEvent{Events: unix.EPOLLIN, Fd: id})
		})
	})
	return cmp.Or(pollerErr, socketErr, err)
}

// wait blocks until sockets are readable, and appends their ids. close ends it.
func (p *poller) wait(ids []int32) ([]int32, error) {
	if err := p.raw.Read(p.onReady); err != nil || p.err != nil {
		return ids, cmp.Or(err, p.err)
	}
	for _, e := range p.events[:p.n] {
		ids = append(ids, e.Fd)
	}
	return ids, nil
}

func (p *poller) poll(fd uintptr) (done bool) {
	for {
		if p.n, p.err = unix.EpollWait(int(fd), p.events[:], 0); p.err != unix.EINTR {
			return p.n != 0
		}
	}
}

func (p *poller) close() { p.file.Close() }
