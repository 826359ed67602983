package sender

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const fakeAddr = "broker:1"

var testPool = mem.NewPool("sender tests")

// A fake is a Cluster whose brokers share one address, and append every batch in sequence.
type fake struct {
	net    *rpc.MemNet
	dialer wire.Dialer
	ids    map[string]wire.TopicID
	sizes  map[string]int
	idGate chan struct{} // if not nil, NewProducerID waits until it is closed

	mu       sync.Mutex
	leader   wire.NodeID
	lastID   wire.ProducerID
	requests int
	onCall   func(*rpc.Call) (taken bool)
	logs     map[wire.PartitionID][]wire.Batch
}

// bubble runs f under a fake clock, and fails if a goroutine remains.
func bubble(t *testing.T, partitions map[string]int, f func(*testing.T, *fake)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		network := rpc.NewMemNet()
		b := &fake{net: network, dialer: network, ids: map[string]wire.TopicID{}, sizes: partitions, leader: 1, logs: map[wire.PartitionID][]wire.Batch{}}
		for name := range partitions {
			b.ids[name] = wire.FirstUserTopic + wire.TopicID(len(b.ids))
		}
		listener, err := network.Listen(fakeAddr)
		if err != nil {
			t.Fatal(err)
		}
		server := &rpc.Server{Handler: b, Hello: func() wire.HelloResponse { return wire.HelloResponse{Node: 1} }}
		go server.Serve(listener)
		t.Cleanup(func() {
			server.Shutdown(t.Context())
			time.Sleep(time.Minute)
		})
		f(t, b)
	})
}

func failureCause(f Failure) error { return f.Err }

func (b *fake) sender(t *testing.T, c Config) *Sender {
	c.Acks, c.Pool, c.NewError = wire.AcksAll, testPool, failureCause
	c.BatchBytes, c.BufferBytes, c.InFlight = cmp.Or(c.BatchBytes, 128<<10), cmp.Or(c.BufferBytes, 64<<20), cmp.Or(c.InFlight, MaxInFlight)
	c.DeliveryTimeout, c.RequestTimeout, c.MetadataMaxAge = cmp.Or(c.DeliveryTimeout, 2*time.Minute), 30*time.Second, 15*time.Second
	c.Backoff = retry.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
	s := New(context.Background(), c, b, &fakeConns{dialer: b.dialer})
	t.Cleanup(s.Close)
	return s
}

func (b *fake) Topic(_ context.Context, name string) (*Metadata, error) { return b.Cached(name), nil }
func (b *fake) Poll(context.Context, []string) error                    { return nil }
func (b *fake) Addr(wire.NodeID) (string, bool)                         { return fakeAddr, true }
func (b *fake) LastError() error                                        { return nil }

func (b *fake) Cached(name string) *Metadata {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &Metadata{b.ids[name], slices.Repeat([]Leader{{b.leader, 1}}, b.sizes[name])}
}

func (b *fake) NewProducerID(context.Context) (wire.InitProducerResponse, error) {
	if b.idGate != nil {
		<-b.idGate
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastID++
	return wire.InitProducerResponse{Producer: b.lastID}, nil
}

func (b *fake) intercept(onCall func(*rpc.Call) (taken bool)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.onCall = onCall
}

func (b *fake) count() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests
}

func (b *fake) ServeCall(c *rpc.Call) {
	b.mu.Lock()
	b.requests++
	taken := b.onCall != nil && b.onCall(c)
	b.mu.Unlock()
	if taken {
		return
	}
	var req wire.ProduceRequest
	if err := c.Decode(&req); err != nil {
		panic(err)
	}
	var resp wire.ProduceResponse
	for _, batch := range req.Batches {
		resp.Results = append(resp.Results, b.append(slices.Clone(batch)))
	}
	c.Reply(&resp)
}

func (b *fake) append(batch wire.Batch) (r wire.ProduceResult) {
	b.mu.Lock()
	defer b.mu.Unlock()
	id, next := wire.PartitionID{Topic: batch.Topic(), Partition: batch.Partition()}, int32(0)
	producer, _, seq := batch.Producer()
	for _, old := range b.logs[id] {
		if p, _, first := old.Producer(); p == producer && p != wire.NoProducer {
			if first == seq {
				return r
			}
			next = first + int32(old.Count())
		}
		r.Base = old.NextOffset()
	}
	if seq > next {
		return wire.ProduceResult{Code: wire.CodeOutOfOrderSequence}
	}
	batch.Stamp(r.Base, 1, 1000, false)
	b.logs[id] = append(b.logs[id], batch)
	return r
}

// records describes each record of a partition, with the offset of its batch.
func (b *fake) records(topic string, partition int) (all []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, batch := range b.logs[wire.PartitionID{Topic: b.ids[topic], Partition: int32(partition)}] {
		batch.Records(new(wire.Decoder), func(r *wire.Record) error {
			all = append(all, fmt.Sprintf("@%d %x %d", batch.BaseOffset(), r.Key, r.Time))
			return nil
		})
	}
	return all
}

type fakeConns struct {
	dialer wire.Dialer
	mu     sync.Mutex
	conn   *rpc.Conn
}

func (c *fakeConns) ClearBackoff(wire.NodeID) {}
func (c *fakeConns) NoResponse(string) error  { return errLost }
func (c *fakeConns) Drop(string)              { c.Close() }

func (c *fakeConns) Ready(string) *rpc.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil || c.conn.Err() != nil {
		return nil
	}
	return c.conn
}

func (c *fakeConns) Get(ctx context.Context, addr string) (*rpc.Conn, error) {
	if conn := c.Ready(addr); conn != nil {
		return conn, nil
	}
	conn, err := rpc.Dial(ctx, c.dialer, addr, rpc.DialOptions{Pool: testPool})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conn = conn
	return conn, err
}

func (c *fakeConns) Close() {
	if conn := c.Ready(fakeAddr); conn != nil {
		conn.Close()
	}
}

type callbackFunc func(Ack, error)

func (f callbackFunc) Done(ack Ack, err error) {
	if f != nil {
		f(ack, err)
	}
}

type runFunc func(from, to int, ack Ack, err error)

func (f runFunc) Done(from, to int, ack Ack, err error) { f(from, to, ack, err) }

// pinned returns a record of size bytes for a partition of topic t.
func pinned(partition int32, size int) *Record {
	return &Record{Topic: "t", Partition: partition, Pinned: true, Value: make([]byte, size)}
}

func counter(n uint64) []byte { return binary.LittleEndian.AppendUint64(nil, n) }

func enqueue(t *testing.T, s *Sender, r *Record, done callbackFunc) {
	t.Helper()
	if err := s.Enqueue(t.Context(), r, done, true); err != nil {
		t.Fatal(err)
	}
}

func flushAll(t *testing.T, s *Sender) {
	t.Helper()
	if err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// warm makes s fetch its metadata and producer id, and connect.
func warm(t *testing.T, s *Sender) {
	t.Helper()
	enqueue(t, s, pinned(1, 1), nil)
	flushAll(t, s)
	synctest.Wait()
}

// onStack reports whether the caller runs inside that method.
func onStack(method string) bool {
	buf := make([]byte, 16<<10)
	return strings.Contains(string(buf[:runtime.Stack(buf, false)]), method+"(")
}
