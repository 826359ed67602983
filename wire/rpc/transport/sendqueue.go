package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
)

// maxCoalesce is the largest response, in bytes, that is copied into the previous
// one's buffer. Up to this size a copy is cheaper than another part in the write.
const maxCoalesce = 4 << 10

// An Observer learns the results of a SendQueue. The writer calls it without the
// connection's mutex.
type Observer interface {
	Sent(m *Message)      // the socket has taken all of m, which is released next
	SendFailed(err error) // at most once; the queue is already closed
}

// Stats count the work of any number of queues.
type Stats struct {
	BufferBytes   mem.Counter // sent from buffers
	SendfileBytes mem.Counter // of file ranges, sent by sendfile
	CopiedBytes   mem.Counter // of file ranges, copied through memory
	Writers       mem.Counter // background goroutines started
}

// A SendQueue sends messages on one connection in the order they were pushed. The
// package comment explains the writer role.
//
// It shares the connection's mutex, so that a client can register a request and
// queue it in one step. Methods that end in Locked need that mutex; the others must
// be called without it. It is never held during a write.
type SendQueue struct {
	Gate *Gate        // may be nil; set it before the first push
	Go   func(func()) // if set, likewise, it replaces the go statement; for the simulator

	observer   Observer
	background func() // drainBlocking, bound once so that starting it does not allocate

	mu        *sync.Mutex
	queue     []Message // not yet taken by the writer
	hasWriter bool      // a goroutine is sending, or is obliged to
	err       error     // why the queue is closed; nil while it is open

	// These belong to the writer.
	batch batch
	held  *Latch // what the batch waits for
}

// Init prepares q, which must not be copied afterwards. pool lends the buffers for
// file ranges that cannot go by sendfile.
func (q *SendQueue) Init(s *Socket, mu *sync.Mutex, pool *mem.Pool, observer Observer, stats *Stats) {
	q.mu, q.observer = mu, observer
	q.background = q.drainBlocking
	q.batch = batch{sock: s, pool: pool, observer: observer, stats: stats}
}

// Push queues m and takes ownership of it. If acquired is true, the caller has become
// the writer. A closed queue releases m and returns why it was closed.
func (q *SendQueue) Push(m Message) (acquired bool, err error) {
	q.mu.Lock()
	if q.err != nil {
		err = q.err
		q.mu.Unlock()
		m.Release()
		return false, err
	}
	acquired = q.PushLocked(m)
	q.mu.Unlock()
	return acquired, nil
}

// PushLocked is Push for a queue whose ErrLocked is nil.
func (q *SendQueue) PushLocked(m Message) (acquired bool) {
	if !q.coalesce(&m) {
		q.queue = append(q.queue, m)
	}
	acquired = !q.hasWriter
	q.hasWriter = true
	return acquired
}

// coalesce appends a small response to the last queued one, if it fits its buffer.
func (q *SendQueue) coalesce(m *Message) bool {
	if len(q.queue) == 0 || m.Ticket != nil || len(m.Files) > 0 || len(m.Head.B) > maxCoalesce {
		return false
	}
	last := &q.queue[len(q.queue)-1]
	if len(last.Files) > 0 || cap(last.Head.B)-len(last.Head.B) < len(m.Head.B) {
		return false
	}
	last.Head.B = append(last.Head.B, m.Head.B...)
	last.Responses += m.Responses
	if last.ReadyAt == 0 {
		last.ReadyAt = m.ReadyAt
	}
	m.Head.Release()
	return true
}

// CancelLocked removes a request that the writer has not taken yet, and returns it
// for the caller to release. ok is false if it is not queued.
func (q *SendQueue) CancelLocked(t *Ticket) (m Message, ok bool) {
	for i := range q.queue {
		if q.queue[i].Ticket == t {
			m = q.queue[i]
			q.queue = slices.Delete(q.queue, i, i+1)
			return m, true
		}
	}
	return Message{}, false
}

// LenLocked returns the number of messages that the writer has not taken yet.
func (q *SendQueue) LenLocked() int { return len(q.queue) }

// ErrLocked returns why the queue was closed, or nil.
func (q *SendQueue) ErrLocked() error { return q.err }

// Progressed reports whether buffers that are slow to leave have advanced within the last period.
func (q *SendQueue) Progressed(period time.Duration) bool {
	at := q.batch.progressed.Load()
	return at != nil && time.Since(*at) < period
}

// TryAcquire makes the caller the writer if there is none. Pushed messages then
// accumulate until it flushes.
func (q *SendQueue) TryAcquire() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	acquired := !q.hasWriter && q.err == nil
	q.hasWriter = q.hasWriter || acquired
	return acquired
}

// Flush sends what the socket takes without blocking, and leaves any rest to a
// goroutine. The caller must be the writer, and is not afterwards.
func (q *SendQueue) Flush() { q.drain(false) }

// FlushAsync passes the caller's writer role to a new goroutine, which ends when the
// queue is empty.
func (q *SendQueue) FlushAsync() {
	q.batch.stats.Writers.Add(1)
	if q.Go != nil {
		q.Go(q.background)
		return
	}
	go q.background()
}

func (q *SendQueue) drainBlocking() { q.drain(true) }

// MaxFlushRounds bounds the batches that one Flush sends. Other goroutines may push
// as fast as it sends, and its caller has other work.
const MaxFlushRounds = 8

func (q *SendQueue) drain(block bool) {
	for n := 0; q.load(); n++ {
		if !block && (n == MaxFlushRounds || !q.held.Released()) {
			q.FlushAsync()
			return
		}
		q.held.wait()
		if err := q.Gate.Err(); err != nil {
			q.fail(err)
			return
		}
		ok, err := q.batch.send(block)
		if err != nil {
			q.fail(err)
			return
		}
		if !ok {
			q.FlushAsync()
			return
		}
	}
}

// load moves the queue into the batch once that is sent. If both are empty it gives
// up the writer role and returns false.
func (q *SendQueue) load() bool {
	if len(q.batch.unsent()) > 0 {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 {
		q.hasWriter = false
		return false
	}
	for i := range q.queue {
		if t := q.queue[i].Ticket; t != nil {
			t.started = true
		}
	}
	q.queue = q.batch.swap(q.queue)
	q.held = q.Gate.Latch()
	return true
}

// fail closes the queue after a send error, and first clears the tickets of requests
// of which nothing was sent. The writer keeps its role for good.
func (q *SendQueue) fail(err error) {
	untouched := q.batch.untouched()
	q.mu.Lock()
	for _, m := range untouched {
		if m.Ticket != nil && m.Ticket.id == m.ID {
			m.Ticket.started = false
		}
	}
	q.mu.Unlock()
	if q.Close(err) {
		q.observer.SendFailed(err)
	}
	q.batch.release()
}

// Close drops the queued messages and makes later pushes fail with err. The caller
// also closes the socket, which makes a writer release its batch. Close returns false
// if the queue was already closed.
func (q *SendQueue) Close(err error) bool {
	q.mu.Lock()
	if q.err != nil {
		q.mu.Unlock()
		return false
	}
	q.err = err
	queue := q.queue
	q.queue = nil
	acquired := !q.hasWriter
	q.hasWriter = true
	q.mu.Unlock()
	for i := range queue {
		queue[i].Release()
	}
	if acquired {
		q.batch.release()
	}
	return true
}
