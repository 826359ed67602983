package testcluster

import (
	"context"
	"net"
	"sync"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/wire"
)

// A process is one run of a broker. It tracks the broker's sockets, so that a
// kill can close them as the kernel would.
type process struct {
	net    *wire.MemNet
	broker *broker.Broker
	stop   context.CancelFunc
	ended  chan error

	mu        sync.Mutex
	listeners []net.Listener
	dialed    []net.Conn
	dead      bool
}

func (p *process) listen(addr string) (net.Listener, error) {
	ln, err := p.net.Listen(addr)
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.listeners = append(p.listeners, ln)
	}
	return ln, err
}

// DialContext implements wire.Dialer.
func (p *process) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := p.net.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dead {
		conn.Close()
		return nil, net.ErrClosed
	}
	p.dialed = append(p.dialed, conn)
	return conn, nil
}

func (p *process) disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead = true
	for _, conn := range p.dialed {
		conn.Close()
	}
	for _, ln := range p.listeners {
		p.net.Refuse(ln.Addr().String(), true)
		p.net.Cut(ln.Addr().String())
	}
	for _, ln := range p.listeners { // last, since the broker reacts by shutting down
		ln.Close()
		p.net.Refuse(ln.Addr().String(), false)
	}
}
