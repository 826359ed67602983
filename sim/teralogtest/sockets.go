package teralogtest

import (
	"context"
	"net"
	"slices"
	"sync"
)

// sockets tracks the sockets of one run of a broker, so that a kill can close them as the
// kernel would. Connections are not wrapped, since the broker uses their descriptors.
type sockets struct {
	mu        sync.Mutex
	listeners []net.Listener
	conns     []*net.TCPConn
	dead      bool
}

// reservePort returns a free address, and keeps a connection to it open. The kernel then
// gives the port to no other test while its broker is down, but lets the broker listen on it.
func (s *sockets) reservePort() (string, error) {
	ln, err := s.listen("127.0.0.1:0")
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

func (s *sockets) listen(addr string) (net.Listener, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		return nil, net.ErrClosed
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	s.listeners = append(s.listeners, ln)
	return listener{ln, s}, nil
}

type listener struct {
	net.Listener
	sockets *sockets
}

func (l listener) Accept() (net.Conn, error) { return l.sockets.track(l.Listener.Accept()) }

// DialContext implements wire.Dialer.
func (s *sockets) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return s.track(new(net.Dialer).DialContext(ctx, network, addr))
}

// track passes on a new connection, closed if the broker is dead.
func (s *sockets) track(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		conn.Close()
	}
	if len(s.conns) == cap(s.conns) {
		s.conns = slices.DeleteFunc(s.conns, isClosed)
	}
	s.conns = append(s.conns, conn.(*net.TCPConn))
	return conn, nil
}

func isClosed(conn *net.TCPConn) bool {
	raw, err := conn.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// disconnect closes the connections, and those that follow.
func (s *sockets) disconnect() {
	s.mu.Lock()
	conns := s.conns
	s.conns, s.dead = nil, true
	s.mu.Unlock()
	for _, conn := range conns {
		conn.Close()
	}
}

// close also closes the listeners.
func (s *sockets) close() {
	s.disconnect()
	for _, ln := range s.listeners { // none is added any more
		ln.Close()
	}
}
