package kafka

import (
	"errors"
	"slices"
	"sync"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire/rpc/transport"
)

const (
	maxPipelined = 64 // unanswered produce requests of a connection

	// minResponseBuffer leaves space for the responses that follow, so that they share a buffer.
	minResponseBuffer = 4 << 10
)

// errUnacknowledged closes the connection, which makes the client refresh its metadata.
var errUnacknowledged = errors.New("a write with acks=0 failed")

// A pipeline answers a connection's produce requests in order. It has no goroutine: the one
// that completes the oldest request sends all responses that are then due, without blocking.
// Only the connection's goroutine calls add, release and await.
type pipeline struct {
	socket   *transport.Socket
	buffers  *mem.Pool
	maxBytes int64
	closed   <-chan struct{} // the server cuts its connections
	changed  chan struct{}   // wakes await
	out      transport.SendQueue
	flush    func() // out.Flush, bound once
	results  resultMemory
	errors   *errorCounts

	simulator task.Simulator // nil in production

	mu       sync.Mutex
	requests *mem.Ring[*produce] // until the socket has taken their responses
	answered int                 // leading requests whose responses are in out
	bytes    int64               // the footprints of requests
	encoder  protocol.Encoder
	awaited  bool
	err      error // why the socket was closed
}

func (s *Server) newPipeline(socket *transport.Socket) *pipeline {
	pl := &pipeline{
		socket: socket, buffers: s.buffers, maxBytes: s.MaxInFlightBytes, closed: s.closed.Done(),
		changed: make(chan struct{}, 1), requests: mem.NewRing[*produce](maxPipelined),
		results: resultMemory{memory: s.Memory, largeFrames: s.largeFrames}, errors: &s.errors,
	}
	pl.out.Init(socket, &pl.mu, s.buffers, pl, &s.sendStats)
	pl.flush = pl.out.Flush
	if s.simulator != nil {
		pl.simulator = s.simulator
		pl.out.Go = s.simulator.Go
	}
	return pl
}

// add appends p, which is answered after both release and complete. It reports whether
// there is space for another request.
func (pl *pipeline) add(p *produce) (hasSpace bool) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if !pl.requests.Push(p) {
		panic("BUG: a produce request in a full pipeline")
	}
	pl.bytes += p.footprint()
	return pl.hasSpace()
}

// footprint estimates the bytes that p holds until its response is sent.
func (p *produce) footprint() int64 { return p.bytes + p.reserved }

// hasSpace and empty are the conditions of await.
func (pl *pipeline) hasSpace() bool {
	return pl.empty() || pl.requests.Len() < maxPipelined && pl.bytes < pl.maxBytes
}

func (pl *pipeline) empty() bool { return pl.requests.Len() == 0 }

// await waits for a condition. All requests must have been released. An error ends the connection.
func (pl *pipeline) await(holds func(*pipeline) bool) error {
	for {
		pl.mu.Lock()
		err := pl.err
		done := err != nil || holds(pl)
		pl.awaited = !done
		pl.mu.Unlock()
		if done {
			return err
		}
		if pl.simulator != nil && !pl.simulator.Until(func() bool { return len(pl.changed) > 0 }) {
			return errClosed
		}
		select {
		case <-pl.changed:
		case <-pl.closed:
			return errClosed
		}
	}
}

// release gives up the requests of a round. Those that completed within it share one write.
func (pl *pipeline) release(round []*produce) {
	pl.mu.Lock()
	for _, p := range round {
		p.released = true
	}
	isWriter := pl.answerLocked()
	pl.mu.Unlock()
	if isWriter {
		pl.out.Flush()
	}
}

// complete notes that the response of p is filled in. within is the partition whose event
// loop makes the call, or nil if that is not known.
func (pl *pipeline) complete(p *produce, within *repl.Partition) {
	pl.mu.Lock()
	p.completed = true
	isWriter := pl.answerLocked()
	pl.mu.Unlock()
	switch {
	case !isWriter:
	case within != nil:
		within.SendAfterIteration(pl.flush)
	default:
		pl.out.FlushAsync()
	}
}

// answerLocked queues the responses that are due, and reports whether the caller must flush them.
func (pl *pipeline) answerLocked() (isWriter bool) {
	for ; pl.answered < pl.requests.Len(); pl.answered++ {
		p := *pl.requests.At(pl.answered)
		if !p.released || !p.completed {
			break
		}
		p.watch.served()
		if p.failed { // also with acks=0
			for i := range p.results {
				pl.errors.add(protocol.Produce, p.results[i].Code)
			}
		}
		if !p.silent && pl.out.ErrLocked() == nil && pl.queueLocked(p) {
			isWriter = true
		}
	}
	pl.retireLocked(0)
	return isWriter
}

func (pl *pipeline) queueLocked(p *produce) (isWriter bool) {
	pl.encoder.Response(p.header, &p.resp)
	defer trimEncoder(&pl.encoder)
	frame := pl.encoder.Bytes
	if p.probed {
		if frame[0] != 0 {
			pl.failLocked(errBadProbe)
			return false
		}
		frame = frame[1:]
	}
	left := len(frame)
	for part := range slices.Chunk(frame, mem.MaxBuf) {
		m := transport.Message{Head: pl.buffers.Get(max(len(part), minResponseBuffer))}
		m.Head.B = append(m.Head.B[:0], part...)
		if left -= len(part); left == 0 {
			m.Responses = 1
		}
		if pl.out.PushLocked(m) {
			isWriter = true
		}
	}
	return isWriter
}

// retireLocked removes the requests of so many sent responses, and those around them that get none.
func (pl *pipeline) retireLocked(sent int) {
	for ; pl.answered > 0; pl.answered-- {
		p := *pl.requests.Front()
		switch {
		case p.silent && p.failed:
			pl.failLocked(errUnacknowledged)
		case p.silent:
		case sent == 0:
			return
		default:
			sent--
			p.watch.sent()
		}
		pl.requests.Pop()
		pl.bytes -= p.footprint()
		pl.results.give(p.reserved)
		p.recycle()
		pl.wakeLocked()
	}
}

func (pl *pipeline) failLocked(err error) {
	if pl.err == nil {
		pl.err = err
		pl.socket.Close()
		pl.wakeLocked()
	}
}

func (pl *pipeline) wakeLocked() {
	if pl.awaited {
		pl.awaited = false
		select {
		case pl.changed <- struct{}{}:
		default:
		}
	}
}

// Sent implements transport.Observer.
func (pl *pipeline) Sent(m *transport.Message) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	pl.retireLocked(m.Responses)
}

// SendFailed implements transport.Observer.
func (pl *pipeline) SendFailed(err error) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	pl.failLocked(err)
}
