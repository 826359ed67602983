package main

import (
	"encoding/binary"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A broker serves all connections from one epoll loop. A round is what one wait of that loop returns.
type broker struct {
	config
	epoll int

	// mu guards the rest. The loop holds it for a round, and only new
	// connections and the expiry of fetches compete for it.
	mu         sync.Mutex
	conns      map[int32]*conn // by file descriptor
	followers  []*conn         // one to each other broker, for the partitions led here
	unsent     []*conn         // those that have output in this round
	store      *store
	recent     ring
	partitions []partition
	writes     map[uint64]*write // by number
	lastWrite  uint64
	sessions   []*session
	advanced   bool // a high watermark has moved in this round
}

func newBroker(c config) *broker {
	return &broker{
		config: c, epoll: must(syscall.EpollCreate1(0)), conns: map[int32]*conn{}, writes: map[uint64]*write{},
		store: newStore(c.dir, c.partitions), recent: newRing(), partitions: make([]partition, c.partitions),
	}
}

// run connects to the other brokers, and then serves until the process ends.
func (b *broker) run(listener net.Listener) {
	for node, address := range b.servers {
		if node != b.node {
			b.followers = append(b.followers, b.adopt(dial(address)))
		}
	}
	go b.expireFetches()
	go b.loop()
	for {
		b.adopt(must(listener.Accept()))
	}
}

// dial waits up to ten seconds for another broker to listen.
func dial(address string) net.Conn {
	for range 200 {
		if socket, err := net.Dial("tcp", address); err == nil {
			return socket
		}
		time.Sleep(50 * time.Millisecond)
	}
	return must(net.Dial("tcp", address))
}

// adopt hands a socket over to the loop.
func (b *broker) adopt(socket net.Conn) *conn {
	c := newConn(socket.(*net.TCPConn))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns[int32(c.fd)] = c
	check(syscall.EpollCtl(b.epoll, syscall.EPOLL_CTL_ADD, c.fd, &syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(c.fd)}))
	return c
}

func (b *broker) loop() {
	events := make([]syscall.EpollEvent, 256)
	for {
		ready, _ := syscall.EpollWait(b.epoll, events, -1) // -1 after a signal
		b.mu.Lock()
		for _, e := range events[:max(ready, 0)] {
			// A closed connection keeps its descriptor, so that a late response cannot reach another one.
			if c := b.conns[e.Fd]; !c.receive(b.handle) {
				check(syscall.EpollCtl(b.epoll, syscall.EPOLL_CTL_DEL, c.fd, nil))
			}
		}
		b.endRound()
		b.mu.Unlock()
	}
}

// endRound sends to the followers, makes the round durable, and only then sends everything else.
func (b *broker) endRound() {
	for _, f := range b.followers {
		f.flush()
	}
	b.store.journal.sync()
	if b.advanced {
		b.serveWaitingFetches()
	}
	for _, c := range b.unsent {
		c.flush()
	}
	b.unsent = b.unsent[:0]
	b.advanced = false
}

// handle serves one frame, which is valid only during the call.
func (b *broker) handle(c *conn, frame []byte) {
	switch binary.BigEndian.Uint16(frame) {
	case replicateKey:
		b.replicate(c, frame[2:])
	case replicatedKey:
		b.replicated(binary.BigEndian.Uint64(frame[2:]))
	default:
		b.handleKafka(c, frame)
	}
}

func (b *broker) handleKafka(c *conn, frame []byte) {
	r := kbin.Reader{Src: frame}
	request := kmsg.RequestForKey(r.Int16())
	request.SetVersion(r.Int16())
	correlationID := r.Int32()
	r.UnsafeNullableString() // the client id
	if request.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	check(request.ReadFrom(r.Src))
	switch request := request.(type) {
	case *kmsg.ProduceRequest:
		b.produce(c, correlationID, request)
	case *kmsg.FetchRequest:
		b.fetch(c, correlationID, request)
	default:
		b.respond(c, correlationID, b.describe(request))
	}
}

// beginFrame is conn.beginFrame for a frame that leaves at the end of the round.
func (b *broker) beginFrame(c *conn) (start int) {
	if len(c.out) == 0 {
		b.unsent = append(b.unsent, c)
	}
	return c.beginFrame()
}

func (b *broker) respond(c *conn, correlationID int32, r kmsg.Response) {
	start := b.beginFrame(c)
	c.out = binary.BigEndian.AppendUint32(c.out, uint32(correlationID))
	if r.IsFlexible() && r.Key() != kmsg.ApiVersions.Int16() {
		c.out = append(c.out, 0) // no tagged fields
	}
	c.out = r.AppendTo(c.out)
	c.endFrame(start)
}
