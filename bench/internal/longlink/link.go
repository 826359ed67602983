package longlink

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
)

const (
	windowBytes = 4 << 20
	chunkBytes  = 256 << 10
	maxChunks   = 4096 // in flight, however small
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

// carry copies one direction. Chunks lie in one ring of windowBytes, and each one's place
// is free a round trip after it was read.
func (l *Link) carry(from, to net.Conn) {
	sent, delivered := make(chan chunk, maxChunks), make(chan chunk, maxChunks)
	defer close(sent)
	go func() {
		defer to.Close()
		for c := range sent {
			host.Sleep(time.Until(c.due))
			if _, err := to.Write(c.bytes); err != nil {
				from.Close()
			}
			delivered <- chunk{c.bytes, c.due.Add(time.Duration(l.oneWay.Load()))}
		}
	}()
	ring := make([]byte, windowBytes)
	var at, used, chunks int
	for {
		for used > windowBytes-chunkBytes || chunks == maxChunks {
			c := <-delivered
			host.Sleep(time.Until(c.due))
			used, chunks = used-len(c.bytes), chunks-1
		}
		n, err := from.Read(ring[at:min(at+chunkBytes, windowBytes)])
		for l.cut.Load() {
			time.Sleep(20 * time.Millisecond)
		}
		if err != nil {
			return
		}
		sent <- chunk{ring[at : at+n], time.Now().Add(time.Duration(l.oneWay.Load()))}
		at, used, chunks = (at+n)%windowBytes, used+n, chunks+1
	}
}
