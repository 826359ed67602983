package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
)

// A fleet is the members of one group, each with connections of its own.
type fleet struct {
	c       *client.Client
	options client.GroupOptions
	receive func(*client.Message)
	ctx     context.Context // ends with the first failure
	fail    context.CancelCauseFunc
	members sync.WaitGroup

	mu       sync.Mutex
	owners   []*client.GroupConsumer // by partition; nil: none
	previous []*client.GroupConsumer
	moved    []bool
	needless int // partitions that were revoked and then returned to the same member
}

func (b *groupBench) newFleet(ctx context.Context, topic string, partitions int, receive func(*client.Message)) *fleet {
	f := &fleet{c: b.c, receive: receive, moved: make([]bool, partitions),
		owners: make([]*client.GroupConsumer, partitions), previous: make([]*client.GroupConsumer, partitions)}
	f.options = client.GroupOptions{Group: fmt.Sprint("bench-", time.Now().UnixNano()), Temporary: true, Topics: []string{topic}, Range: client.Range{From: client.End()}}
	f.ctx, f.fail = context.WithCancelCause(ctx)
	return f
}

func (f *fleet) close() {
	f.fail(nil)
	f.members.Wait()
}

// add starts a member and returns the function that makes it leave.
func (f *fleet) add() (leave func()) {
	ctx, leave := context.WithCancel(f.ctx)
	var g *client.GroupConsumer
	o := f.options
	o.OnAssigned = func(partitions []client.TopicPartition) { f.setOwner(partitions, g) }
	o.OnRevoked = func(partitions []client.TopicPartition) { f.setOwner(partitions, nil) }
	o.OnLost = func(partitions []client.TopicPartition) { f.fail(fmt.Errorf("a member lost %v", partitions[0])) }
	g, err := f.c.NewGroupConsumer(o)
	if err != nil {
		f.fail(err)
		return leave
	}
	f.members.Go(func() {
		defer g.Close()
		for ctx.Err() == nil {
			records, err := g.Poll(ctx)
			if err != nil && ctx.Err() == nil {
				f.fail(err)
			}
			for i := range records {
				f.receive(&records[i])
			}
		}
	})
	return leave
}

func (f *fleet) setOwner(partitions []client.TopicPartition, g *client.GroupConsumer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range partitions {
		p := name.Partition
		if g != nil && f.owners[p] != nil {
			f.fail(fmt.Errorf("%s has two owners", name))
		}
		if g != nil && g == f.previous[p] {
			f.needless++
		}
		f.previous[p], f.owners[p], f.moved[p] = f.owners[p], g, true
	}
}

// awaitBalance waits until that many members read even shares of all partitions.
func (f *fleet) awaitBalance(members int) error {
	for began := time.Now(); !f.balanced(members) && f.ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			f.fail(fmt.Errorf("%d members are not stable after 2 minutes", members))
		}
	}
	return context.Cause(f.ctx)
}

func (f *fleet) balanced(members int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.owners, nil) {
		return false
	}
	shares := map[*client.GroupConsumer]int{}
	for _, g := range f.owners {
		shares[g]++
	}
	for _, n := range shares {
		if extra := n - len(f.owners)/members; extra < 0 || extra > 1 {
			return false
		}
	}
	return len(shares) == members
}

func (b *groupBench) crowdStart(ctx context.Context) ([]score, error) {
	topic, err := b.wideTopic(ctx)
	if err != nil {
		return nil, err
	}
	f, began := b.newFleet(ctx, topic, b.wide, func(*client.Message) {}), time.Now()
	defer f.close()
	for range b.crowd {
		f.add()
	}
	err = f.awaitBalance(b.crowd)
	name := fmt.Sprintf("%d members stable on %d partitions", b.crowd, b.wide)
	return []score{atMost(name, time.Since(began).Seconds(), 5, "s", "from the first start until each has its share and its offsets; "+few(b.replicas, "replica"))}, err
}

// pulse is the time between the records of one partition during the rebalances.
const pulse = 25 * time.Millisecond

func (b *groupBench) rebalance(ctx context.Context) ([]score, error) {
	partitions := 2 * b.members
	topic, err := b.topicOf(ctx, partitions)
	if err != nil {
		return nil, err
	}
	epoch, longest := time.Now(), make([]time.Duration, partitions)
	var f *fleet
	f = b.newFleet(ctx, topic, partitions, func(m *client.Message) {
		f.mu.Lock()
		defer f.mu.Unlock()
		longest[m.Partition] = max(longest[m.Partition], time.Since(epoch)-time.Duration(binary.LittleEndian.Uint64(m.Value)))
	})
	defer f.close()
	for range b.members {
		f.add()
	}
	f.awaitBalance(b.members) // a failure shows in f.ctx
	f.members.Go(func() { f.fail(b.sendPulses(f.ctx, topic, partitions, epoch)) })
	f.observe(longest)
	calm := f.observe(longest)
	for range 3 {
		leave := f.add()
		f.awaitBalance(b.members + 1)
		time.Sleep(10 * pulse)
		leave()
		f.awaitBalance(b.members)
	}
	busy := f.observe(longest)
	return []score{
		atMost(fmt.Sprintf("pause of moved partitions, %d members", b.members), busy.moved, 200, "ms", fmt.Sprintf("longest delivery in 3 joins and 3 leaves; a record every %v", pulse)),
		atMost("other partitions paused", float64(busy.needless), 0, "partitions", fmt.Sprintf("their longest delivery: %.0f ms; in a calm second: %.0f ms", busy.others, calm.others)),
	}, context.Cause(f.ctx)
}

// deliveries holds the longest delivery times of a period, in milliseconds.
type deliveries struct {
	moved, others float64
	needless      int
}

// observe ends the current period after one more second.
func (f *fleet) observe(longest []time.Duration) (d deliveries) {
	time.Sleep(time.Second)
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, took := range longest {
		if f.moved[p] {
			d.moved = max(d.moved, took.Seconds()*1e3)
		} else {
			d.others = max(d.others, took.Seconds()*1e3)
		}
	}
	d.needless, f.needless = f.needless, 0
	clear(longest)
	clear(f.moved)
	return d
}

func (b *groupBench) sendPulses(ctx context.Context, topic string, partitions int, epoch time.Time) (err error) {
	for ticks := time.Tick(pulse); err == nil && ctx.Err() == nil; <-ticks {
		r := client.Record{Topic: topic, Pinned: true, Value: binary.LittleEndian.AppendUint64(nil, uint64(time.Since(epoch)))}
		for ; int(r.Partition) < partitions && err == nil; r.Partition++ {
			err = b.p.ProduceAsync(ctx, r, nil)
		}
	}
	return err
}
