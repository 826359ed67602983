package client

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A fakeCluster serves one fake's logs from two brokers. Only the leader
// accepts produce, fetch and offset requests.
type fakeCluster struct {
	*fake
	frozen *wire.MetadataResponse // if set, broker 1 serves this metadata; guarded by mu
	index  wire.Offset
}

type fakeNode struct {
	*fakeCluster
	id wire.NodeID
}

func (n fakeNode) ServeCall(c *rpc.Call) {
	meta := n.metadata(&wire.MetadataRequest{All: true})
	n.mu.Lock()
	leads, frozen := n.leader == n.id, n.frozen
	meta.Index = n.index
	n.mu.Unlock()
	switch {
	case c.API == wire.APIMetadata && n.id == 1 && frozen != nil:
		c.Reply(frozen)
	case c.API == wire.APIMetadata:
		c.Reply(meta)
	case !leads && c.API != wire.APIInitProducer:
		c.ReplyError(wire.CodeNotLeader)
	default:
		n.fake.ServeCall(c)
	}
}

// withCluster runs test with a client that has the default timings and
// bootstraps from broker 1, the leader.
func withCluster(t *testing.T, test func(t *testing.T, b *fakeCluster, c *Client)) {
	t.Helper()
	bubble(t, map[string]int{"t": 1}, func(t *testing.T, f *fake) {
		b := &fakeCluster{fake: f, index: 10}
		f.nodes = []wire.NodeAddr{{ID: 1, Addr: "one:1"}, {ID: 2, Addr: "two:1"}}
		for _, n := range f.nodes {
			srv := &rpc.Server{Handler: fakeNode{b, n.ID}, Hello: func() wire.HelloResponse { return wire.HelloResponse{Node: n.ID, Software: build.Software()} }}
			ln, err := f.net.Listen(n.Addr)
			noError(t, err)
			go srv.Serve(ln)
			t.Cleanup(func() {
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				defer cancel()
				srv.Shutdown(ctx)
			})
		}
		test(t, b, f.client(t, func(o *Options) { *o = Options{Servers: []string{"one:1"}, Dialer: f.net} }))
	})
}

func (f *fake) change(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustProduce(t *testing.T, p *Producer, r Record) Ack {
	t.Helper()
	a, err := p.Produce(t.Context(), r)
	noError(t, err)
	return a
}

// However the leader fails, every kind of call completes soon after the election.
func TestFailover(t *testing.T) {
	for name, fail := range map[string]func(*fakeCluster){
		"hangs":                  func(b *fakeCluster) { b.net.Stall("one:1", true) },
		"hangs in the handshake": func(b *fakeCluster) { b.net.Stall("one:1", true); b.net.Cut("one:1") },
		"resigns":                func(b *fakeCluster) { b.change(func() { b.leader = wire.NoNode }) },
		"serves old metadata": func(b *fakeCluster) {
			old := b.metadata(&wire.MetadataRequest{All: true})
			b.change(func() { old.Index, b.frozen, b.leader = b.index, old, wire.NoNode })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, b *fakeCluster, c *Client) {
				const records, election = 50, 4 * time.Second
				p, x := newProducer(t, c, ProducerOptions{}), newConsumer(t, c, ConsumerOptions{})
				noError(t, x.Assign(t.Context(), "t", 0, Range{}))
				mustProduce(t, p, Record{Topic: "t", Value: counter(0)})
				synctest.Wait()
				fail(b)
				start := time.Now()
				time.AfterFunc(election, func() {
					b.change(func() { b.leader, b.nodes, b.index, b.topics["t"].parts[0].epoch = 2, b.nodes[1:], 11, 2 })
				})
				ctx, cancel := context.WithTimeout(t.Context(), election+400*time.Millisecond)
				defer cancel()
				calls := make(chan error, 2)
				go func() { _, err := c.Offset(ctx, "t", 0, End()); calls <- err }()
				go func() { _, err := c.ListTopics(ctx); calls <- err }()
				for i := uint64(1); i < records; i++ {
					noError(t, p.ProduceAsync(ctx, Record{Topic: "t", Value: counter(i)}, nil))
					time.Sleep(10 * time.Millisecond)
				}
				var got []uint64
				for len(got) < records {
					ms, err := x.Poll(ctx)
					if err != nil {
						t.Fatalf("%d records after %v: %v", len(got), time.Since(start), err)
					}
					for _, m := range ms {
						got = append(got, binary.LittleEndian.Uint64(m.Value))
					}
				}
				noError(t, errors.Join(p.Flush(ctx), <-calls, <-calls))
				wantCounters(t, got, records)
				wantCounters(t, b.counters("t", 0), records)
			})
		})
	}
}

func TestOlderMetadata(t *testing.T) {
	withCluster(t, func(t *testing.T, b *fakeCluster, c *Client) {
		lookUp := func() {
			t.Helper()
			_, err := c.meta.topic(t.Context(), "t", true)
			noError(t, err)
		}
		lookUp()
		b.change(func() { b.frozen = &wire.MetadataResponse{Nodes: b.nodes, Index: 3} }) // from before the topic existed
		lookUp()
		b.change(func() { b.frozen, b.index = nil, 5 }) // the whole cluster was restored from a backup
		lookUp()
	})
}

func TestAddedPartitions(t *testing.T) {
	bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
		resize := func(n int) { b.change(func() { b.topics["t"].parts = b.topics["t"].parts[:n] }) }
		resize(1)
		p, x := newProducer(t, b.client(t), ProducerOptions{}), newConsumer(t, b.client(t), ConsumerOptions{})
		noError(t, x.AssignTopic(t.Context(), "t", Range{From: End()}))
		mustProduce(t, p, *pinned(0, 1))
		resize(2)
		mustProduce(t, p, *pinned(1, 1))
		resize(3)
		sent := 2
		for last := int32(0); last != 2; sent++ {
			if sent > 60 {
				t.Fatal("records without a key never reach the new partition")
			}
			time.Sleep(time.Second)
			last = mustProduce(t, p, Record{Topic: "t"}).Partition
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for sent > 0 {
			ms, err := x.Poll(ctx)
			noError(t, err)
			sent -= len(ms)
		}
	})
}

func TestKeylessAvoidOffline(t *testing.T) {
	bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
		meta := b.metadata(&wire.MetadataRequest{All: true})
		meta.Topics[0].Partitions[1].Code = wire.CodeOffline
		b.intercept(func(c *rpc.Call) bool {
			if c.API != wire.APIMetadata {
				return false
			}
			c.Reply(meta)
			return true
		})
		p := newProducer(t, b.client(t), ProducerOptions{})
		send := func() int {
			for range 30 {
				mustProduce(t, p, Record{Topic: "t", Value: counter(0)})
				time.Sleep(100 * time.Millisecond)
			}
			return len(b.counters("t", 1))
		}
		if n := send(); n != 0 {
			t.Fatalf("%d records went to the offline partition", n)
		}
		b.intercept(nil)
		if send() == 0 {
			t.Fatal("the partition is not used again after it recovers")
		}
	})
}

func TestTimeoutsNameTheCause(t *testing.T) {
	for want, fail := range map[string]func(*fake){
		"no response from broker:1":                    func(b *fake) { b.net.Stall(fakeAddr, true) },
		"hidden:1, the address advertised by broker 1": func(b *fake) { b.nodes = []wire.NodeAddr{{ID: 1, Addr: "hidden:1"}} },
		"no leader":     func(b *fake) { b.leader = wire.NoNode; b.net.Cut(fakeAddr); b.onCall = refuseAll(wire.CodeNotLeader) },
		"STORAGE_ERROR": func(b *fake) { b.onCall = refuseAll(wire.CodeStorageError) },
	} {
		t.Run(want, func(t *testing.T) {
			bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
				c := b.client(t, func(o *Options) { o.BackoffMax = time.Second })
				p, x := newProducer(t, c, ProducerOptions{DeliveryTimeout: 15 * time.Second}), newConsumer(t, c, ConsumerOptions{})
				mustProduce(t, p, *pinned(0, 1))
				noError(t, x.Assign(t.Context(), "t", 0, Range{From: End()}))
				noError(t, c.LastError())
				b.change(func() { fail(b) })
				soon := func() context.Context {
					ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
					t.Cleanup(cancel)
					return ctx
				}
				c.meta.refresh(soon(), "t")
				delivery := make(chan error, 1)
				noError(t, p.ProduceAsync(t.Context(), *pinned(0, 1), func(_ Ack, err error) { delivery <- err }))
				_, poll := x.Poll(soon())
				_, produce := p.Produce(soon(), *pinned(0, 1))
				for i, err := range []error{poll, produce, p.Flush(soon()), c.LastError(), <-delivery} {
					if err == nil || !strings.Contains(err.Error(), want) {
						t.Errorf("error %d is %v", i, err)
					}
				}
			})
		})
	}
}

// refuseAll fails every request except those for metadata.
func refuseAll(code wire.Code) func(*rpc.Call) bool {
	return func(c *rpc.Call) bool {
		if c.API == wire.APIMetadata {
			return false
		}
		c.ReplyError(code)
		return true
	}
}

func TestSkipBadBatch(t *testing.T) {
	bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
		c := b.client(t)
		p, x := newProducer(t, c, ProducerOptions{}), newConsumer(t, c, ConsumerOptions{})
		for range 3 {
			mustProduce(t, p, *pinned(0, 8))
		}
		b.change(func() { b.topics["t"].parts[0].batches[1][wire.HeaderSize] ^= 0xff })
		noError(t, x.Assign(t.Context(), "t", 0, Range{From: At(1)}))
		_, err := x.Poll(t.Context())
		bad, ok := errors.AsType[*FetchError](err)
		if !ok || bad.From != 1 || bad.To != 2 || !strings.Contains(err.Error(), "offsets 1 to 2") {
			t.Fatalf("the error does not give the batch's range: %v", err)
		}
		noError(t, x.Seek(t.Context(), "t", 0, At(bad.To)))
		if ms, err := x.Poll(t.Context()); err != nil || len(ms) != 1 || ms[0].Offset != 2 {
			t.Fatalf("after skipping: %v, %v", ms, err)
		}
	})
}

func TestCoordinatorLookupAvoidsSilentBroker(t *testing.T) {
	f := func(timeout, want time.Duration) {
		t.Helper()
		withCluster(t, func(t *testing.T, b *fakeCluster, _ *Client) {
			c := b.client(t, func(o *Options) {
				*o = Options{Servers: []string{"one:1", "two:1"}, Dialer: b.net, RequestTimeout: timeout, DialTimeout: timeout}
			})
			b.net.Stall("one:1", true)
			s := shardCall{c: c, conns: c.conns, kind: wire.GroupCoordinator}
			c.coordinators.merge(s.kind, []wire.ShardLeader{{}})
			for range 2 { // it gets another chance after the pause
				var waited time.Duration
				for range 100 {
					start := time.Now()
					s.moved(t.Context(), s.leader())
					waited += time.Since(start)
					time.Sleep(silentPause / 200)
				}
				if waited != want {
					t.Errorf("with time limits of %v, the lookups waited for %v, want %v", timeout, waited, want)
				}
				time.Sleep(silentPause)
			}
		})
	}
	f(time.Minute, 2*time.Second)
	f(time.Second, time.Second)
}
