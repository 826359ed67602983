package rpc

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// Requests of these sizes have a meaning to loopBed's handler.
const (
	plainRequest = iota
	blockingRequest
	throttledRequest
	panickingRequest
)

// A loopBed is a server on loopback with enough connections to use read loops.
type loopBed struct {
	server *Server
	peers  []*peer
	shared atomic.Bool // the last request was served in a loop
	block  chan struct{}
}

func newLoopBed(t *testing.T) *loopBed {
	b := &loopBed{block: make(chan struct{})}
	b.server = &Server{Hello: helloForTest, MaxInFlight: 4, Handler: handlerFunc(func(c *Call) {
		switch c.Len() {
		case throttledRequest:
			c.HoldOff(time.Millisecond)
		case panickingRequest:
			panic("planned")
		}
		c.Defer(note{leave: func() {}, enter: func(alone bool) {
			if c.Len() == blockingRequest {
				b.block <- struct{}{}
				<-b.block
			}
			b.shared.Store(!alone)
			c.Reply(new(wire.ProduceResponse))
		}})
	})}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go b.server.Serve(ln)
	t.Cleanup(func() {
		if err := b.server.Shutdown(context.Background()); err != nil || b.server.Budget.Used() != 0 || b.server.requests.Stats().Live != 0 {
			t.Errorf("shutdown: %v; %d bytes are charged; buffers: %+v", err, b.server.Budget.Used(), b.server.requests.Stats())
		}
	})
	for range minLoopConns + 1 {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		p := &peer{c, t}
		p.send(requestFrame(wire.APIHello, 0, 1, &wire.HelloRequest{Client: "peer"}))
		p.recv()
		b.peers = append(b.peers, p)
	}
	return b
}

func produceOfSize(n int) []byte {
	return append(claim(uint32(requestLen-sizeLen+n), wire.APIProduce, 1), make([]byte, n)...)
}

// looped returns a peer once a loop serves it.
func (b *loopBed) looped(i int) *peer {
	p := b.peers[i]
	for range 1000 {
		p.send(produceOfSize(plainRequest))
		if p.recv(); b.shared.Load() {
			return p
		}
	}
	p.t.Fatal("no loop took the connection")
	return nil
}

func TestReadLoopLosesNoRequest(t *testing.T) {
	b, plain := newLoopBed(t), produceOfSize(plainRequest)
	f := func(unusual []byte, requests int, want wire.Code) {
		t.Helper()
		p := b.looped(0)
		p.send(unusual)
		for range requests {
			if h, _ := p.recv(); h.code != want {
				t.Fatalf("response %v, want %v", h.code, want)
			}
		}
		b.looped(0).send(append(bytes.Clone(plain), plain[:5]...))
		p.recv()
		p.send(plain[5:])
		p.recv()
	}

	f(produceOfSize(1<<20), 1, wire.CodeOK)
	f(trimFrame(1, 1), 1, wire.CodeOK)
	f(bytes.Repeat(plain, 1000), 1000, wire.CodeOK) // beyond MaxInFlight and one buffer
	f(append(produceOfSize(throttledRequest), plain...), 2, wire.CodeOK)
	f(produceOfSize(panickingRequest), 1, wire.CodeInternal)

	b.looped(0).send(claim(1, wire.APIProduce, 1))
	b.peers[0].wantClosed()
}

func TestBlockedAppendHoldsUpNoOtherConnection(t *testing.T) {
	b := newLoopBed(t)
	blocked, other := b.looped(0), b.looped(1)
	blocked.send(produceOfSize(blockingRequest))
	<-b.block
	other.send(produceOfSize(plainRequest))
	other.recv()
	b.looped(1)
	b.block <- struct{}{}
	blocked.recv()
}

func TestShutdownEndsConnectionsInLoops(t *testing.T) {
	testenv.Medium(t)
	b := newLoopBed(t)
	p := b.looped(0)
	go b.server.Shutdown(context.Background())
	p.wantClosed()
}
