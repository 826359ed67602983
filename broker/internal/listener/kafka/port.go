package kafka

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
)

// A Port is a server's listening socket, and sends clients away from a broker with a hung disk.
// Kafka clients look for a new leader only once a request has failed, and a request that is
// blocked in a write cannot be made to fail. It is safe for concurrent use.
type Port struct {
	server *Server
	addr   string
	listen func(addr string) (net.Listener, error)
	secure func() *tls.Config

	mu       sync.Mutex
	ln       net.Listener // nil while it refuses connections
	started  bool
	closed   bool
	replaced bool // at the last Update
	failing  bool // the last attempt to listen failed
}

// NewPort takes over ln, which listen can open again. secure is as for Serve.
func (s *Server) NewPort(ln net.Listener, listen func(addr string) (net.Listener, error), secure func() *tls.Config) *Port {
	return &Port{server: s, addr: ln.Addr().String(), listen: listen, secure: secure, ln: ln}
}

// Start begins to accept connections, until Close or the server's Shutdown.
func (p *Port) Start() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.started = true
	go p.server.Serve(p.ln, p.secure)
}

// Update is to be called periodically. It cuts all connections when other brokers have replaced
// the leaders on a hung disk. While that disk also keeps this broker from learning of them, it refuses
// new connections: clients then ask another broker at once, but would pause after a response without leaders.
func (p *Port) Update(replaced, uninformed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.started || p.closed {
		return
	}
	switch {
	case uninformed && p.ln != nil:
		p.server.Log.Warn("refusing Kafka clients while the disk with the metadata hangs")
		p.ln.Close()
		p.ln = nil
	case !uninformed && p.ln == nil:
		p.reopen()
	}
	if replaced && !p.replaced {
		p.server.current.Swap(newGeneration(p.server.closed)).end()
	}
	p.replaced = replaced
}

func (p *Port) reopen() {
	ln, err := p.listen(p.addr)
	if err == nil {
		p.ln = ln
		go p.server.Serve(ln, p.secure)
	} else if !p.failing {
		p.server.Log.Error("cannot listen for Kafka clients again; still trying", "addr", p.addr, "err", err)
	}
	p.failing = err != nil
}

// Close releases the socket for good.
func (p *Port) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.ln != nil {
		p.ln.Close()
	}
}

// A generation is the connections that are cut together.
type generation struct {
	ended context.Context
	end   context.CancelFunc
}

func newGeneration(parent context.Context) *generation {
	ended, end := context.WithCancel(parent)
	return &generation{ended, end}
}
