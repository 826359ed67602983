package repl

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// connections carry a follower's fetches to one leader. As on a network, a goroutine for
// each fetcher delivers its responses, and a call that is not delivered in time fails.
type connections struct {
	leader *Set
	mu     sync.Mutex
	queues map[uint16]chan func()
	closed chan struct{}
}

func (c *connections) queue(fetcher uint16) chan func() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queues[fetcher] == nil {
		q := make(chan func(), 1024)
		c.queues[fetcher] = q
		go func() {
			for {
				select {
				case deliver := <-q:
					deliver()
				case <-c.closed:
					return
				}
			}
		}()
	}
	return c.queues[fetcher]
}

func (c *connections) call(_ wire.NodeID, _ Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
	q := c.queue(req.(*peer.ReplicaFetchRequest).Fetcher)
	timeout := time.AfterFunc(5*time.Second, func() { done(nil, wire.ErrConnLost) })
	rpc.CallLocal(c.leader.ServePeer, req, resp, func(body *mem.Buf, err error) {
		q <- func() {
			if timeout.Stop() {
				done(body, err)
			}
		}
	})
}

func TestHungDiskStopsOnlyItsOwnFetchers(t *testing.T) {
	const partitions = 12
	f := func(cores, setting, wantFetchers int, wantInline bool) {
		synctest.Test(t, func(t *testing.T) {
			leader := openShop(t, 1, 0, Settings{}, SetConfig{Self: 1, ProposeISR: func(ISRChange, func(error)) {}})
			network := &connections{leader: leader.set, queues: map[uint16]chan func(){}, closed: make(chan struct{})}
			follower := openShop(t, 2, 0, Settings{}, SetConfig{Self: 2, Cores: cores, Fetchers: setting, Call: network.call})
			both := []wire.NodeID{1, 2}
			for _, s := range []*shop{leader, follower} {
				for i := range partitions {
					if err := s.set.Open("t", s.id(i), s.set.dirs()[i%len(s.disks)].storage, Settings{}, true, s.clock.Now()); err != nil {
						t.Fatal(err)
					}
					s.set.Replica(s.id(i)).Assign(Assignment{Leader: 1, Replicas: both, ISR: both, MinISR: 1})
				}
			}
			write := func(i int) *answer {
				a, b := new(answer), wire.NewBuilder(wire.BuilderOptions{Topic: testID.Topic, Partition: int32(i)})
				b.Add(at(0).Wall, nil, []byte("v"), nil)
				buf, err := b.Build()
				if err != nil {
					t.Fatal(err)
				}
				produce(leader.leader(i), []Write{{Batch: buf.B, Acks: wire.AcksAll, Done: func(at storage.Appended, err error) {
					a.at, a.err = at, err
					a.times.Add(1)
				}}}, true)
				synctest.Wait()
				return a
			}
			for end := range wire.Offset(2) { // the first append of a log is never inline
				for i := range partitions {
					write(i).want(t, wire.CodeOK, end)
				}
			}
			if got := follower.set.ReplicationStats().Fetchers; got != wantFetchers {
				t.Errorf("%d fetchers, want %d", got, wantFetchers)
			}

			hang := make(chan struct{})
			var hung atomic.Int32
			follower.disks[0].BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, ".log") {
					hung.Add(1)
					<-hang
				}
				return nil
			})
			var waiting []*answer
			for i := 0; i < partitions; i += 2 {
				waiting = append(waiting, write(i))
			}
			if inline := int(hung.Load()) < len(waiting); inline != wantInline {
				t.Errorf("%d appends hang", hung.Load())
			}
			for end := range wire.Offset(20) {
				for i := 1; i < partitions; i += 2 {
					write(i).want(t, wire.CodeOK, 2+end)
				}
				time.Sleep(time.Second)
				if silent := follower.set.SilentLeaders(); len(silent) > 0 {
					t.Fatalf("after %d s the follower blames %v", end, silent)
				}
			}
			close(hang)
			time.Sleep(2 * time.Second)
			for _, a := range waiting {
				a.want(t, wire.CodeOK, 2)
			}

			for _, s := range []*shop{follower, leader} {
				s.set.Close()
				s.stop()
			}
			synctest.Wait()
			close(network.closed)
		})
	}

	f(0, 0, 1, false) // one connection for both disks
	f(2, 0, 2, true)
	f(2, 2, 4, true)
}

// The leader must not take the position of a dropped replica for that of a later one.
func TestDropWithdrawsThePosition(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	c.must(c.nodes[2].set.Drop(testID))
	c.run(600)
	c.want("fetched", c.nodes[1].set.FetchedBy(testID, 2, 0), false)
}
