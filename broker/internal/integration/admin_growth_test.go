package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const adminTopic = "orders"

type adminRig struct {
	*testcluster.Cluster
	t   *testing.T
	ctx context.Context
	c   *client.Client
}

func withAdminRig(t *testing.T, brokers int, test func(*adminRig), adapt ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		r := &adminRig{Cluster: testcluster.Start(t, brokers, adapt...), t: t, ctx: ctx}
		r.c = r.connect()
		test(r)
	})
}

func (r *adminRig) connect() *client.Client {
	c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net})
	r.must(err)
	r.t.Cleanup(func() { c.Close() })
	return c
}

func (r *adminRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *adminRig) create(partitions int32, replicas int16) {
	_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: adminTopic, Partitions: partitions, Replication: replicas,
		Settings: []wire.Setting{{Key: "segment.bytes", Value: "64KiB"}, {Key: "max.batch.bytes", Value: "32KiB"}}})
	r.must(err)
}

// settle waits for a healthy cluster of that size without moves.
func (r *adminRig) settle(brokers int) (d *wire.DescribeClusterResponse) {
	r.t.Helper()
	for {
		time.Sleep(100 * time.Millisecond)
		now, err := r.c.DescribeCluster(r.ctx)
		if err != nil {
			r.t.Fatalf("%v; before that: %+v", err, d)
		}
		if d = now; len(d.Nodes) == brokers && d.Offline+d.UnderReplicated+d.Moving == 0 &&
			!slices.ContainsFunc(d.Nodes, func(n wire.NodeDescription) bool { return !n.Up }) {
			return d
		}
	}
}

func (r *adminRig) partitions(name string) []wire.PartitionStatus {
	all, err := r.c.ListPartitions(r.ctx, name, wire.AnyPartition)
	r.must(err)
	return all
}

func (r *adminRig) rebalance(brokers int) *wire.DescribeClusterResponse {
	r.must(r.c.MovePartitions(r.ctx, client.PlanRebalance(r.settle(brokers).Nodes, r.partitions("")), false))
	return r.settle(brokers)
}

// A ledger writes a counter for each key, and checks that a group sees each value
// once and in order.
type ledger struct {
	*adminRig
	rounds, acked, seen atomic.Int64

	mu   sync.Mutex
	next map[string]int
}

const adminKeys = 16

func (r *adminRig) newLedger() *ledger { return &ledger{adminRig: r, next: map[string]int{}} }

func (l *ledger) round() (records []client.Record) {
	value := strconv.AppendInt(nil, l.rounds.Add(1)-1, 10)
	for key := range adminKeys { // the first key is pinned, and must stay in its partition
		records = append(records, client.Record{Topic: adminTopic, Key: fmt.Append(nil, "key", key), Value: value, Pinned: key == 0})
	}
	return records
}

func (l *ledger) outcome(from, to int, ack client.Ack, err error) {
	if l.acked.Add(int64(to - from)); err != nil || from == 0 && ack.Partition != 0 {
		l.t.Errorf("records %d to %d: %+v, %v", from, to, ack, err)
	}
}

func (l *ledger) background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	stop = func() { cancel(); running.Wait() }
	l.t.Cleanup(stop)
	return stop
}

func (l *ledger) produce() (stop func()) {
	p, err := l.connect().NewProducer(client.ProducerOptions{})
	l.must(err)
	return l.background(func(ctx context.Context) {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			if _, err := p.ProduceAll(l.ctx, l.round(), l.outcome); err != nil {
				l.t.Error(err)
			}
		}
	})
}

// consume starts a member that takes delay for each poll.
func (l *ledger) consume(delay time.Duration, manual bool) {
	g, err := l.connect().NewGroupConsumer(client.GroupOptions{Group: "billing", Topics: []string{adminTopic}, Range: client.Range{From: client.Start()},
		ManualCommit: manual, Consumer: client.ConsumerOptions{MaxRecords: 50, ReadCommitted: true}})
	l.must(err)
	l.background(func(ctx context.Context) {
		for ctx.Err() == nil {
			records, err := g.Poll(ctx)
			time.Sleep(delay)
			if l.check(records); manual && err == nil {
				err = g.CommitRecords(ctx, records...)
			}
			if err != nil && ctx.Err() == nil {
				l.t.Error(err)
				return
			}
		}
	})
}

func (l *ledger) check(records []client.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range records {
		if want := l.next[string(m.Key)]; string(m.Value) != strconv.Itoa(want) && !l.t.Failed() {
			l.t.Errorf("%s has value %s at %d@%d, want %d", m.Key, m.Value, m.Partition, m.Offset, want)
		}
		l.next[string(m.Key)]++
		l.seen.Add(1)
	}
}

func (l *ledger) finish() {
	l.t.Helper()
	all := adminKeys * l.rounds.Load()
	l.Await("all records", func() bool { return l.t.Failed() || l.acked.Load() == all && l.seen.Load() == all })
}

func TestGrowAndShrinkUnderLoad(t *testing.T) {
	testenv.Medium(t)
	if testing.Short() {
		t.Skip("starts eight brokers")
	}
	withAdminRig(t, 1, func(r *adminRig) {
		r.create(3, 0)
		l := r.newLedger()
		stop := l.produce()
		l.consume(0, false)
		l.consume(30*time.Millisecond, false)
		time.Sleep(time.Second)

		r.Join()
		r.Join()
		r.must(r.c.AlterTopic(r.ctx, adminTopic, client.TopicChange{Replication: 3}))
		r.settle(3)
		r.must(r.c.AddPartitions(r.ctx, adminTopic, 5, false))
		r.Join()
		r.Join()
		r.rebalance(5)
		leaders := map[wire.NodeID]bool{}
		for _, p := range r.partitions(adminTopic) {
			leaders[p.Leader] = true
		}
		if len(leaders) != 5 {
			t.Errorf("after the rebalance the leaders are %v", leaders)
		}
		r.must(errors.Join(r.c.DecommissionNode(r.ctx, 1, false), r.c.DecommissionNode(r.ctx, 4, false), r.c.AddPartitions(r.ctx, adminTopic, 8, false)))
		for _, n := range r.settle(3).Nodes {
			r.Stop(int(n.ID))
			r.Restart(int(n.ID))
			r.settle(3)
		}
		stop()
		l.finish()
		for _, p := range r.partitions("") {
			if len(p.ISR) != 3 || p.MinISR != 2 || p.LossEpoch != 0 {
				t.Errorf("%+v", p)
			}
		}
	})
}

// The group starts after two growths, each in the middle of a transaction, and
// commits only records, so its offsets stop short of the markers.
func TestBacklogAcrossGrowths(t *testing.T) {
	withAdminRig(t, 1, func(r *adminRig) {
		r.create(2, 0)
		l := r.newLedger()
		p, err := r.connect().NewTxnProducer(r.ctx, "writer", client.TxnOptions{})
		r.must(err)
		write := func() (err error) {
			for range 10 {
				_, e := p.ProduceAll(r.ctx, l.round(), l.outcome)
				err = errors.Join(err, e)
			}
			return errors.Join(err, p.Flush(r.ctx))
		}
		r.must(p.Transact(r.ctx, func() error { return errors.Join(write(), r.c.AddPartitions(r.ctx, adminTopic, 3, false), write()) }))
		r.must(r.c.AddPartitions(r.ctx, adminTopic, 40, false))
		r.must(p.Transact(r.ctx, write))
		l.consume(0, true)
		l.consume(200*time.Millisecond, true)
		l.finish()
	})
}

func TestGrowthDuringFailover(t *testing.T) {
	withAdminRig(t, 3, func(r *adminRig) {
		r.create(3, 0)
		l := r.newLedger()
		stop := l.produce()
		time.Sleep(200 * time.Millisecond)
		r.Kill(2)
		r.must(r.c.AddPartitions(r.ctx, adminTopic, 7, false))
		time.Sleep(500 * time.Millisecond)
		stop()
		l.consume(0, false)
		l.finish()
	})
}

func TestAddDiskUnderLoad(t *testing.T) {
	var extra []string
	withAdminRig(t, 1, func(r *adminRig) {
		r.create(4, 0)
		l := r.newLedger()
		stop := l.produce()
		time.Sleep(time.Second)
		r.Stop(1)
		extra = []string{"second"}
		r.Restart(1)
		if dirs := r.rebalance(1).Nodes[0].Dirs; dirs[0].Replicas != 2 || dirs[1].Replicas != 2 || dirs[1].Bytes == 0 {
			t.Errorf("directories %+v", dirs)
		}
		r.Kill(1)
		r.Restart(1)
		stop()
		l.consume(0, false)
		l.finish()
	}, func(c *broker.Config, _ *broker.Env) { c.DataDirs = append(c.DataDirs, extra...) })
}

func TestThrottle(t *testing.T) {
	const size, rate = 1 << 20, 256 << 10
	withAdminRig(t, 2, func(r *adminRig) {
		r.create(1, 1)
		producer, err := r.c.NewProducer(client.ProducerOptions{})
		for n := 0; n < size>>13 && err == nil; n++ {
			_, err = producer.Produce(r.ctx, client.Record{Topic: adminTopic, Value: make([]byte, 1<<13)})
		}
		r.must(errors.Join(err, r.c.SetMoveThrottle(r.ctx, rate)))
		p := r.partitions(adminTopic)[0]
		dirs := r.settle(2).Nodes[p.Leader-1].Dirs
		other := dirs[slices.IndexFunc(dirs, func(d wire.DirDescription) bool { return d.Replicas == 0 })]
		for _, move := range []wire.PartitionMove{{ID: p.ID, Dir: other.ID}, {ID: p.ID, Replicas: []wire.NodeID{3 - p.Leader}}} {
			began := time.Now()
			r.must(r.c.MovePartitions(r.ctx, []wire.PartitionMove{move}, false))
			r.settle(2)
			if share := size / time.Since(began).Seconds() / rate; share < 0.9 || share > 1.1 {
				t.Errorf("%+v ran at %.2f of the throttle", move, share)
			}
		}
	}, func(c *broker.Config, _ *broker.Env) { c.DataDirs = append(c.DataDirs, "second") })
}

// elect makes a voter the controller, given the three other running voters of
// five. Elections are random, so it lets the winner alone hold the newest entry
// of the log. Then no other voter can get a majority.
func (r *adminRig) elect(winner int, others ...int) {
	quorum := func(n int) raft.Status { return r.Broker(n).Quorum() }
	time.Sleep(5 * time.Second) // for the registrations and fences in progress
	old := int(quorum(winner).Leader.ID)
	if old == winner {
		return
	}
	others = slices.DeleteFunc(others, func(n int) bool { return n == old })
	last := quorum(old).Last
	for _, n := range others {
		r.Kill(n)
	}
	r.Await("the winner has the entry that fences a killed voter", func() bool { return quorum(winner).Last > last })
	r.Kill(old)
	r.Restart(others...)
	r.Restart(old)
	if got := int(quorum(winner).Leader.ID); got != winner {
		r.t.Fatalf("node %d is the controller, want %d", got, winner)
	}
}

// A voter must be able to reply to a controller that joined, or changed its
// address, while the voter was down.
func TestVoterReturnsToAnUnknownController(t *testing.T) {
	port := 7401
	withAdminRig(t, 3, func(r *adminRig) {
		returnUnder4 := func() {
			r.elect(4, 1, 2, 5)
			r.Restart(3)
		}
		r.Stop(3)
		r.Join()
		r.Join()
		r.must(r.c.SetVoters(r.ctx, []wire.NodeID{1, 2, 3, 4, 5}, false))
		returnUnder4()

		r.Stop(3)
		r.Stop(4)
		port++
		r.Restart(4)
		returnUnder4()
	}, func(config *broker.Config, _ *broker.Env) {
		if config.Node == 4 {
			config.PeerListen = fmt.Sprint("node4:", port)
		}
	})
}
