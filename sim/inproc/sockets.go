package inproc

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// sockets tracks the sockets of one run of a broker, so that a kill can close them as the
// kernel would. Connections are not wrapped, since the broker uses their descriptors.
type sockets struct {
	net *rpc.MemNet // nil: loopback

	mu        sync.Mutex
	listeners []net.Listener
	conns     []net.Conn // without those accepted in memory, which the network can cut
	dead      bool
}

// reservePort returns a free address, and keeps a connection to it open. The kernel then
// gives the port to no other test while its broker is down, but lets the broker listen on it.
func (s *sockets) reservePort() (string, error) {
	ln, err := s.listen(AnyPort)
	if err != nil {
		return "", err
	}
	defer ln.Close()
	addr := ln.Addr().String()
	if _, err = s.DialContext(context.Background(), "tcp", addr); err == nil {
		_, err = ln.Accept()
	}
	return addr, err
}

func (s *sockets) listen(addr string) (ln net.Listener, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		return nil, net.ErrClosed
	}
	if s.net != nil {
		ln, err = s.net.Listen(addr)
	} else {
		ln, err = net.Listen("tcp", addr)
		ln = listener{ln, s}
	}
	if err != nil {
		return nil, err
	}
	s.listeners = append(s.listeners, ln)
	return ln, nil
}

type listener struct {
	net.Listener
	sockets *sockets
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.sockets.track(conn)
	}
	return conn, err
}

// DialContext implements wire.Dialer.
func (s *sockets) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	var dialer wire.Dialer = s.net
	if s.net == nil {
		dialer = new(net.Dialer)
	}
	conn, err := dialer.DialContext(ctx, network, addr)
	if err == nil && !s.track(conn) {
		return nil, net.ErrClosed
	}
	return conn, err
}

// track records a new connection. If the broker is dead, it closes it and returns false.
func (s *sockets) track(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		conn.Close()
		return false
	}
	if s.net == nil && len(s.conns) == cap(s.conns) {
		s.conns = slices.DeleteFunc(s.conns, isClosed)
	}
	s.conns = append(s.conns, conn)
	return true
}

func isClosed(conn net.Conn) bool {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// closeConns closes the tracked connections, and those that follow.
func (s *sockets) closeConns() {
	s.mu.Lock()
	conns := s.conns
	s.conns, s.dead = nil, true
	s.mu.Unlock()
	for _, conn := range conns {
		conn.Close()
	}
}

// disconnect breaks all connections, and those that follow.
func (s *sockets) disconnect() {
	s.closeConns()
	if s.net == nil {
		return
	}
	for _, ln := range s.listeners { // none is added any more
		s.net.Refuse(ln.Addr().String(), true)
		s.net.Cut(ln.Addr().String())
	}
}

// close also closes the listeners, which frees their addresses for the next run.
func (s *sockets) close() {
	s.disconnect()
	for _, ln := range s.listeners {
		ln.Close()
		if s.net != nil {
			s.net.Refuse(ln.Addr().String(), false)
		}
	}
}
