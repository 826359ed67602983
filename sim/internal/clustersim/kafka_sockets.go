package clustersim

import (
	"bytes"
	"io"
	"net"
	"os"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// kafkaTimeout is short, so that cuts and pauses often outlast it.
const kafkaTimeout = 2 * time.Second

// A kafkaHost is the task.Simulator of a process. It reaches the other site.
type kafkaHost struct {
	*process
	other *cluster
}

func (h kafkaHost) Listen(serve func(net.Conn)) { h.serveKafka = serve }

// Dial returns a connection that suffers the faults of both sites' networks.
func (h kafkaHost) Dial(addr string) (net.Conn, error) {
	near := h.c.net.newConn(h.process, dial{from: h.id, to: clientHost})
	far := h.other.net.newConn(nil, dial{clientHost, wire.NodeID(addr[1] - '0'), kafkaPort})
	if !h.Sleep(siteLatency) || !far.accept() {
		return nil, errRefused
	}
	client, server := &socket{owner: h.process, timeout: kafkaTimeout}, &socket{owner: far.server}
	client.peer, server.peer = server, client
	client.send = func(arrive func()) {
		near.up.send(siteLatency, func() { far.up.send(0, arrive) })
	}
	server.send = func(arrive func()) {
		if !far.broken {
			far.down.send(0, func() { near.down.send(siteLatency, arrive) })
		}
	}
	// A reset, which the end of the server's process causes too, fails this call.
	far.calls = append(far.calls, &exchange{done: func(*mem.Buf, error) {
		server.hangUp()
		near.down.send(siteLatency, client.hangUp)
	}})
	far.server.Go(func() {
		far.server.serveKafka(server)
		server.Close()
	})
	return client, nil
}

// A socket is one end of a byte stream.
type socket struct {
	owner   *process
	peer    *socket
	send    func(arrive func()) // over the network, in order
	timeout time.Duration       // of a read; 0: none
	unread  bytes.Buffer
	ended   bool // nothing more arrives
	closed  bool
}

func (s *socket) Read(p []byte) (int, error) {
	deadline := s.owner.now().Mono + s.timeout
	alive := s.owner.Until(func() bool {
		return s.closed || s.ended || s.unread.Len() > 0 || s.timeout > 0 && s.owner.now().Mono >= deadline
	})
	switch {
	case !alive || s.closed:
		return 0, net.ErrClosed
	case s.unread.Len() > 0:
		return s.unread.Read(p)
	case s.ended:
		return 0, io.EOF
	}
	return 0, os.ErrDeadlineExceeded
}

func (s *socket) Write(p []byte) (int, error) {
	if s.closed || s.owner.dead || s.owner.diskStopped() {
		return 0, net.ErrClosed
	}
	data, peer := bytes.Clone(p), s.peer
	s.send(func() {
		if !peer.ended {
			peer.unread.Write(data)
			peer.owner.wake()
		}
	})
	return len(p), nil
}

func (s *socket) hangUp() {
	s.ended = true
	s.owner.wake()
}

func (s *socket) Close() error {
	if !s.closed {
		s.closed = true
		s.send(s.peer.hangUp)
	}
	return nil
}

func (*socket) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv6loopback} }
func (*socket) RemoteAddr() net.Addr             { return &net.TCPAddr{IP: net.IPv6loopback} }
func (*socket) SetDeadline(time.Time) error      { return nil }
func (*socket) SetReadDeadline(time.Time) error  { return nil }
func (*socket) SetWriteDeadline(time.Time) error { return nil }
