package client

import (
	"context"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// A FoundRecord is a record or a copy of one, as a search for an erasure meets it. It is valid during the call that gets it.
type FoundRecord struct {
	// Message is the record. For a retry or a dead letter it is the original, with the AppendTime wire.NotStored.
	// A delayed record that has not been delivered has the Offset -1.
	Message

	In     TopicPartition    // where it is stored, or to be delivered
	Stored wire.ErasedRecord // its place there, unless it is pending
	Delay  *DelayID          // if it is pending

	// Arrived is when a copy first came there, or will come, in milliseconds since the Unix epoch.
	Arrived int64
}

// IsCopy reports whether r is a retry or a dead letter.
func (r *FoundRecord) IsCopy() bool { return r.Topic != r.In.Topic }

// unwrap turns a retry or a dead letter into its original.
func (r *FoundRecord) unwrap() *FoundRecord {
	if !wire.IsRetryTopic(r.In.Topic) && !wire.IsDeadLetterTopic(r.In.Topic) {
		return r
	}
	if e, sealed := handlertopic.Open(r.Record); sealed {
		r.Message = Message{Topic: e.Topic, Partition: e.Partition, Record: e.Record, AppendTime: wire.NotStored, LeaderEpoch: wire.NoEpoch}
	}
	return r
}

// SearchTopic calls visit with all that a topic holds: first its pending delayed records, and then its stored
// ones, also those of open and aborted transactions. An error of visit ends the search.
func (o Operator) SearchTopic(ctx context.Context, topic string, visit func(*FoundRecord) error) error {
	s := topicSearch{c: o.Client, topic: topic, filters: []wire.Filter{{}}, visit: visit}
	return s.run(ctx)
}

// A topicSearch goes through a topic. Each run continues where the last has ended.
type topicSearch struct {
	c       *Client
	topic   string
	filters []wire.Filter // for the brokers; each takes a pass
	visit   func(*FoundRecord) error
	ends    []wire.Offset // by partition
}

// run meets a delayed record that is delivered meanwhile at least once.
func (s *topicSearch) run(ctx context.Context) error {
	for _, filter := range s.filters {
		if err := s.c.SearchDelays(ctx, s.topic, filter, s.visitDelay); err != nil {
			return err
		}
	}
	found, err := s.c.Offsets(ctx, s.topic, End())
	if err != nil {
		return err
	}
	ends := make([]wire.Offset, len(found))
	for n := range found {
		ends[n] = found[n].Offset
	}
	for _, filter := range s.filters {
		if err := s.scan(ctx, filter, ends); err != nil {
			return err
		}
	}
	s.ends = ends
	return nil
}

func (s *topicSearch) visitDelay(m *wire.DelayMatch) error {
	in := TopicPartition{s.topic, m.ID.Target.Partition}
	r := &FoundRecord{Message: Message{Topic: in.Topic, Partition: in.Partition, Record: m.Record(), LeaderEpoch: wire.NoEpoch}, In: in, Delay: &m.ID, Arrived: m.ID.Due}
	return s.visit(r.unwrap())
}

func (s *topicSearch) scan(ctx context.Context, filter wire.Filter, ends []wire.Offset) error {
	o := ConsumerOptions{ReadUncommitted: true, Reset: ResetStart}
	if !filter.IsZero() {
		o.Filter = &filter
	}
	x, err := s.c.NewConsumer(o)
	if err != nil {
		return err
	}
	defer x.Close()
	x.batches = []int64{}
	for n := 0; n < len(ends) && err == nil; n++ {
		r := Range{Start(), At(ends[n])}
		if n < len(s.ends) {
			r.From = At(min(s.ends[n], ends[n]))
		}
		err = x.Assign(ctx, s.topic, int32(n), r)
	}
	var r FoundRecord
	for err == nil {
		var records []Message
		records, err = x.Poll(ctx)
		for i := 0; i < len(records) && err == nil; i++ {
			m := &records[i]
			r = FoundRecord{Message: *m, In: TopicPartition{m.Topic, m.Partition}, Stored: wire.ErasedRecord{Offset: m.Offset, AppendTime: m.AppendTime, Time: m.Time, Batch: x.batches[i]}}
			_, r.Arrived = handlertopic.First(&m.Record, m.AppendTime)
			err = s.visit(r.unwrap())
		}
	}
	if err == ErrEnd {
		return nil
	}
	return err
}
