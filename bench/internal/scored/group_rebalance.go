package scored

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
)

func (b *groupBench) crowdStart(ctx context.Context) ([]Score, error) {
	topic, err := b.wideTopic(ctx)
	if err != nil {
		return nil, err
	}
	f, began := b.NewFleet(ctx, topic, b.wide, func(*client.Message) {}), time.Now()
	defer f.Close()
	for range b.crowd {
		f.Add()
	}
	err = f.AwaitBalance(b.crowd)
	name := fmt.Sprintf("%d members stable on %d partitions", b.crowd, b.wide)
	return []Score{AtMost(name, time.Since(began).Seconds(), 5, "s", "from the first start until each has its share and its offsets; "+loadgen.Plural(b.replicas, "replica"))}, err
}

// pulse is the time between the records of one partition during the rebalances.
const pulse = 25 * time.Millisecond

func (b *groupBench) rebalance(ctx context.Context) ([]Score, error) {
	partitions := 2 * b.members
	topic, err := b.topicOf(ctx, partitions)
	if err != nil {
		return nil, err
	}
	epoch := time.Now()
	times := &deliveryTimes{longest: make([]time.Duration, partitions)}
	f := b.NewFleet(ctx, topic, partitions, func(m *client.Message) {
		times.record(m.Partition, time.Since(epoch)-time.Duration(binary.LittleEndian.Uint64(m.Value)))
	})
	defer f.Close()
	for range b.members {
		f.Add()
	}
	f.AwaitBalance(b.members) // a failure shows in f.ctx
	f.Go(func() error { return b.sendPulses(f.Ctx, topic, partitions, epoch) })
	times.observe(f)
	calm := times.observe(f)
	for range 3 {
		leave := f.Add()
		f.AwaitBalance(b.members + 1)
		time.Sleep(10 * pulse)
		leave()
		f.AwaitBalance(b.members)
	}
	busy := times.observe(f)
	return []Score{
		AtMost(fmt.Sprintf("pause of moved partitions, %d members", b.members), busy.moved, 200, "ms", fmt.Sprintf("longest delivery in 3 joins and 3 leaves; a record every %v", pulse)),
		AtMost("other partitions paused", float64(busy.needless), 0, "partitions", fmt.Sprintf("their longest delivery: %.0f ms; in a calm second: %.0f ms", busy.others, calm.others)),
	}, context.Cause(f.Ctx)
}

// deliveries holds the longest delivery times of a period, in milliseconds.
type deliveries struct {
	moved, others float64
	needless      int
}

// deliveryTimes holds each partition's longest delivery of the current period.
type deliveryTimes struct {
	mu      sync.Mutex
	longest []time.Duration
}

func (t *deliveryTimes) record(partition int32, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.longest[partition] = max(t.longest[partition], took)
}

// observe ends the current period after one more second.
func (t *deliveryTimes) observe(f *loadgen.Fleet) deliveries {
	time.Sleep(time.Second)
	t.mu.Lock()
	defer t.mu.Unlock()
	moved, needless := f.TakeMoves()
	d := deliveries{needless: needless}
	for p, took := range t.longest {
		if moved[p] {
			d.moved = max(d.moved, took.Seconds()*1e3)
		} else {
			d.others = max(d.others, took.Seconds()*1e3)
		}
	}
	clear(t.longest)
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
