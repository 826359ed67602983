package longlink

import (
	"net"
	"sync/atomic"
	"time"
)

const (
	windowBytes = 4 << 20
	chunkBytes  = 256 << 10
)

// A Link accepts connections and forwards them to one address.
type Link struct {
	listener net.Listener
	oneWay   atomic.Int64
	cut      atomic.Bool
}

// Listen returns a link without delay on a free port.
func Listen() (*Link, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	return &Link{listener: l}, err
}

// Addr returns the address to dial.
func (l *Link) Addr() string { return l.listener.Addr().String() }

// Close stops accepting. Connections end with either of their peers.
func (l *Link) Close() { l.listener.Close() }

// SetRoundTrip changes the delay of all connections.
func (l *Link) SetRoundTrip(d time.Duration) { l.oneWay.Store(int64(d / 2)) }

// SetCut holds back bytes and the end of each stream, or releases them. Both sides
// of a cut link see silence and no error, as when packets are dropped.
func (l *Link) SetCut(cut bool) { l.cut.Store(cut) }

// Forward starts to connect callers to addr.
func (l *Link) Forward(addr string) {
	go func() {
		for {
			near, err := l.listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", addr)
			if err != nil {
				near.Close()
				continue
			}
			go l.carry(near, far)
			go l.carry(far, near)
		}
	}()
}

type chunk struct {
	bytes []byte
	due   time.Time // of its delivery, and then of its acknowledgement
}

// carry copies one direction. A chunk's buffer is free a round trip after it was read.
func (l *Link) carry(from, to net.Conn) {
	const chunks = windowBytes / chunkBytes
	sent, free := make(chan chunk, chunks), make(chan chunk, chunks)
	for range chunks {
		free <- chunk{bytes: make([]byte, chunkBytes)}
	}
	defer close(sent)
	go func() {
		defer to.Close()
		for c := range sent {
			time.Sleep(time.Until(c.due))
			if _, err := to.Write(c.bytes); err != nil {
				from.Close()
			}
			free <- chunk{c.bytes[:chunkBytes], c.due.Add(time.Duration(l.oneWay.Load()))}
		}
	}()
	for c := range free {
		time.Sleep(time.Until(c.due))
		n, err := from.Read(c.bytes)
		for l.cut.Load() {
			time.Sleep(20 * time.Millisecond)
		}
		if err != nil {
			return
		}
		sent <- chunk{c.bytes[:n], time.Now().Add(time.Duration(l.oneWay.Load()))}
	}
}
