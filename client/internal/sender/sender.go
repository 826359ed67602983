package sender

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// MaxInFlight is how many batches of a producer a partition remembers. It could not report
// the offset of an older one that is sent again.
const MaxInFlight = 5

// ErrBufferFull and ErrClosed are exported by package client.
var (
	ErrBufferFull = errors.New("the producer's buffer is full")
	ErrClosed     = errors.New("closed")
)

// A Config holds validated options with their defaults filled in. Package client
// documents those without a comment.
type Config struct {
	Acks          int8 // as in a request
	NotIdempotent bool
	TxnID         string // "": not transactional
	Codec         wire.Codec
	BatchBytes    int
	BufferBytes   int64
	InFlight      int
	Partitioner   Partitioner

	Linger, DeliveryTimeout        time.Duration
	RequestTimeout, MetadataMaxAge time.Duration
	Backoff                        retry.Backoff

	Pool     *mem.Pool           // for batches
	NewError func(Failure) error // returns the error that the records of a failed batch share
	Observe  func(Result)        // may be nil; must not block
}

// A Sender buffers the records of one producer and delivers them. It is safe for
// concurrent use. Its times count from start.
type Sender struct {
	config       Config
	cluster      Cluster
	conns        Conns
	start        time.Time
	requestBytes int  // worthwhileBytes, or a quarter of the buffer if that is less
	direct       bool // Produce may do the round trip itself, since that ends within DeliveryTimeout

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	loops   sync.WaitGroup
	wake    chan struct{} // for run; capacity 1
	waiters *sync.Pool
	txnErr  atomic.Pointer[error] // why the open transaction cannot commit

	// acceptMu serializes the callers that add records, and is locked before mu. Its
	// holder may unlock mu while it encodes, so that responses need not wait.
	acceptMu sync.Mutex
	changed  []*link // have new batches, and await dispatch

	mu         sync.Mutex // guards the rest, and all topics, queues, batches and links
	closed     bool
	draining   bool // no more records are accepted; closed implies it
	inBurst    bool // the current call adds at least burstBytes
	flushing   int  // waiting Flush calls, which suspend lingering
	topics     map[string]*topic
	recent     *topic // of the last record; nil after any topic was deleted
	links      map[wire.NodeID]*link
	active     []*queue      // all queues with batches; maintain removes idle ones
	maintainAt time.Duration // 0: not scheduled
	buffer     buffer
	identity   identity
	metadata   refreshState
	free       freeList

	finished   []*batch // have a result, and await their callbacks in this order
	delivering bool     // a goroutine is running callbacks
	failures   failures // see TakeFailures
}

// New starts a sender, which owns conns. The caller must Close it, also after ctx has ended.
func New(ctx context.Context, c Config, cluster Cluster, conns Conns) *Sender {
	s := &Sender{
		config: c, cluster: cluster, conns: conns, start: time.Now(),
		requestBytes: int(min(worthwhileBytes, c.BufferBytes/4)),
		direct:       c.Linger == 0 && c.DeliveryTimeout >= c.RequestTimeout,
		wake:         make(chan struct{}, 1),
		waiters:      &sync.Pool{New: newWaiter},
		topics:       map[string]*topic{},
		links:        map[wire.NodeID]*link{},
		buffer:       buffer{limit: c.BufferBytes},
		identity:     identity{producer: wire.NoProducer},
		metadata:     refreshState{dueAt: c.MetadataMaxAge},
	}
	s.ctx, s.cancel = context.WithCancel(ctx)
	s.loops.Go(s.run)
	return s
}

func (s *Sender) now() time.Duration { return time.Since(s.start) }

func (s *Sender) lockBoth() {
	s.acceptMu.Lock()
	s.mu.Lock()
}

func (s *Sender) unlockBoth() {
	s.mu.Unlock()
	s.acceptMu.Unlock()
}

// Flush waits until every buffered record has a result, or ctx ends. Linger is
// suspended meanwhile.
func (s *Sender) Flush(ctx context.Context) error {
	s.mu.Lock()
	if s.buffer.used == 0 {
		s.mu.Unlock()
		return ctx.Err()
	}
	emptied := s.buffer.emptied.next()
	s.flushing++
	for _, l := range s.links {
		l.wakeUp()
	}
	s.mu.Unlock()

	defer func() {
		s.mu.Lock()
		s.flushing--
		s.mu.Unlock()
	}()
	select {
	case <-emptied:
		return nil
	case <-ctx.Done():
		return retry.WithCause(ctx.Err(), s.LastError())
	}
}

// Buffered returns the bytes of records that have no result yet.
func (s *Sender) Buffered() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.buffer.used
}

// LastError returns what delays the buffered records, or nil.
func (s *Sender) LastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastError()
}

func (s *Sender) lastError() error {
	for _, q := range s.active {
		if err := s.cause(q); err != nil {
			return fmt.Errorf("produce to %s/%d: %w", q.topic.name, q.id.Partition, err)
		}
	}
	return nil
}

// cause returns what delays the oldest batch of q, or nil.
func (s *Sender) cause(q *queue) error {
	switch b := q.head(); {
	case b == nil:
		return nil
	case q.link == nil:
		return retry.ErrNoLeader
	case q.link.overdue:
		return s.conns.NoResponse(q.link.addr)
	case b.err == nil && q.needsID():
		return cmp.Or(s.identity.err, s.cluster.LastError())
	default:
		return b.err
	}
}

// Drain refuses further records with ErrClosed, and then is like Flush.
func (s *Sender) Drain(ctx context.Context) error {
	s.mu.Lock()
	s.draining = true
	s.buffer.freed.broadcast() // for the callers that wait for space
	s.mu.Unlock()
	return s.Flush(ctx)
}

// failures sums up records that were not acknowledged.
type failures struct {
	records    int
	first      error
	indefinite error // the first of a record that may be in the log
}

func (f *failures) add(records int32, err error, indefinite bool) {
	if records == 0 {
		return
	}
	f.records += int(records)
	if f.first == nil {
		f.first = err
	}
	if f.indefinite == nil && indefinite {
		f.indefinite = err
	}
}

// TakeFailures returns and forgets the records that have failed without a callback, or since Drain
// or Close began. err is that of one of them, which may be in the log if any of them may.
func (s *Sender) TakeFailures() (records int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.failures
	s.failures = failures{}
	return f.records, cmp.Or(f.indefinite, f.first)
}

// Close fails the pending records with ErrClosed. When it returns, all callbacks have run
// and no goroutine remains.
func (s *Sender) Close() {
	s.mu.Lock()
	s.closed, s.draining = true, true
	s.mu.Unlock()
	s.cancel()
	s.conns.Close() // fails the requests in flight
	s.loops.Wait()
	s.failRemaining()
}

// failRemaining fails the unsent batches, and waits for the results of the others.
func (s *Sender) failRemaining() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.active {
		q.failAll(ErrClosed)
		s.collect(q)
	}
	s.deliver()
	for s.buffer.used > 0 || s.delivering {
		emptied := s.buffer.emptied.next()
		s.mu.Unlock()
		<-emptied
		s.mu.Lock()
	}
}
