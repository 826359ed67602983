package dataplane

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The topics that have a histogram of delivery times, and those that have traffic counters.
const (
	maxTimedTopics   = 100
	maxCountedTopics = 2000
)

// A perTopic holds a T for each of the first topics that ask for one. The others share a T.
// It is safe for concurrent use.
type perTopic[T any] struct {
	max    int32
	topics syncmap.Map // wire.TopicID to *topicValue[T]
	count  atomic.Int32
	others topicValue[T]
}

type topicValue[T any] struct {
	name  string
	value T
}

func (p *perTopic[T]) of(t *coord.Topic) *T {
	v, ok := p.topics.Load(t.ID)
	if !ok {
		if p.count.Load() >= p.max {
			return &p.others.value
		}
		if v, ok = p.topics.LoadOrStore(t.ID, &topicValue[T]{name: t.Name}); !ok {
			p.count.Add(1)
		}
	}
	return &v.(*topicValue[T]).value
}

func (p *perTopic[T]) drop(id wire.TopicID) {
	if _, ok := p.topics.LoadAndDelete(id); ok {
		p.count.Add(-1)
	}
}

// sorted returns the values by name, starting with the shared one. It drops the topics that
// a late request has added after their deletion, since a new topic may have such a name.
func (p *perTopic[T]) sorted(image func() *coord.Image) []*topicValue[T] {
	all := []*topicValue[T]{&p.others}
	for key, v := range p.topics.Range {
		id, v := key.(wire.TopicID), v.(*topicValue[T])
		if t := image().TopicByID(id); t == nil || t.Name != v.name {
			p.drop(id)
		} else {
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b *topicValue[T]) int { return cmp.Compare(a.name, b.name) })
	return slices.CompactFunc(all, func(a, b *topicValue[T]) bool { return a.name == b.name })
}

// traffic is what clients have written to a topic and read from it.
type traffic struct{ in, out flow }

type flow struct{ records, bytes mem.Counter }

func (f *flow) add(records, bytes int64) {
	f.records.Add(records)
	f.bytes.Add(bytes)
}

func (d *Plane) writeTopicMetrics(w *metrics.Writer) {
	const shared = " Topics beyond the first 2,000 share the empty name."
	topics := d.traffic.sorted(d.Image)
	family := func(name, help string, counter func(*traffic) *mem.Counter) {
		w.Family(name, metrics.Counter, help+shared, "topic")
		for _, t := range topics {
			w.Sample(float64(counter(&t.value).Load()), t.name)
		}
	}
	family("teralog_topic_produce_records_total", "Records produced to the topic, counted by its leaders.",
		func(t *traffic) *mem.Counter { return &t.in.records })
	family("teralog_topic_produce_bytes_total", "Bytes produced to the topic, as stored, counted by its leaders.",
		func(t *traffic) *mem.Counter { return &t.in.bytes })
	family("teralog_topic_fetch_records_total", "Offsets of the topic that consumers and the workers of queues have received.",
		func(t *traffic) *mem.Counter { return &t.out.records })
	family("teralog_topic_fetch_bytes_total", "Bytes of the topic that consumers and the workers of queues have received.",
		func(t *traffic) *mem.Counter { return &t.out.bytes })

	w.Family("teralog_handover_seconds", metrics.Histogram, "Time from append to delivery to a consumer, sampled one in seven. Topics beyond the first 100 share the empty name.", "topic")
	for _, t := range d.delivery.sorted(d.Image) {
		w.Histogram(&t.value, t.name)
	}
}
