package torture

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// compaction updates and deletes keys of a topic that is compacted all the time.
// Keys fall out of use, so a revived one is not hidden by a later write.
type compaction struct {
	c      *client.Client
	rand   *rand.Rand
	want   map[string]string
	unsure string // the key of a write whose outcome is unknown
	writes atomic.Int64
}

const compactedTopic = "torture-compacted"

func newCompaction(c *client.Client, seed uint64) workload {
	return &compaction{c: c, rand: rand.New(rand.NewPCG(seed, 0)), want: map[string]string{}}
}

func (w *compaction) setUp(ctx context.Context) error {
	_, err := w.c.CreateTopic(ctx, client.TopicSpec{Name: compactedTopic, Settings: []wire.Setting{
		{Key: "cleanup.policy", Value: "compact"}, {Key: "flush", Value: "sync"},
		{Key: "compaction.max.lag", Value: "300ms"}, {Key: "tombstone.retention", Value: "0s"}}})
	return err
}

func (w *compaction) run(ctx context.Context) error {
	p, err := w.c.NewProducer(client.ProducerOptions{DeliveryTimeout: clientTimeout})
	if err != nil {
		return err
	}
	defer p.Discard()
	for ; ; time.Sleep(20 * time.Millisecond) {
		w.unsure = fmt.Sprint(w.progress()/4 + w.rand.Int64N(100))
		r := client.Record{Topic: compactedTopic, Key: []byte(w.unsure)}
		if w.rand.IntN(3) > 0 {
			r.Value = fmt.Append(nil, w.progress())
		}
		if _, err := p.Produce(ctx, r); err != nil {
			return err
		}
		setOrDelete(w.want, r.Key, r.Value)
		w.writes.Add(1)
	}
}

func (w *compaction) progress() int64 { return w.writes.Load() }

func setOrDelete(table map[string]string, key, value []byte) {
	if table[string(key)] = string(value); value == nil {
		delete(table, string(key))
	}
}

// verify makes each replica the leader in turn, since each compacts by itself.
func (w *compaction) verify(ctx context.Context) (string, error) {
	if _, err := w.c.CompactTopic(ctx, compactedTopic); err != nil {
		return "", err
	}
	topics, err := w.c.DescribeTopics(ctx, compactedTopic)
	if err != nil {
		return "", err
	}
	delete(w.want, w.unsure)
	replicas := topics[0].Replicas[0].ISR
	for _, node := range replicas {
		if err := w.c.TransferLeader(ctx, wire.PartitionID{Topic: topics[0].ID}, node); err != nil {
			return "", err
		}
		if err := w.compare(ctx); err != nil {
			return "", fmt.Errorf("node %d: %w", node, err)
		}
	}
	return fmt.Sprintf("%d writes compacted to %d keys on %d replicas", w.progress(), len(w.want), len(replicas)), nil
}

func (w *compaction) compare(ctx context.Context) error {
	got := map[string]string{}
	err := readCommitted(ctx, w.c, compactedTopic, client.Range{To: client.End()}, func(r *client.Message) error {
		if got[string(r.Key)] != "" {
			return fmt.Errorf("key %s appears again at offset %d", r.Key, r.Offset)
		}
		if string(r.Key) != w.unsure {
			setOrDelete(got, r.Key, r.Value)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !maps.Equal(got, w.want) {
		return fmt.Errorf("the %d keys read differ from the %d acknowledged", len(got), len(w.want))
	}
	return nil
}
