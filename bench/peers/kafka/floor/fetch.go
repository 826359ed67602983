package main

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxFetchWait is how long a fetch waits for records, whatever it asks for.
const maxFetchWait = 500 * time.Millisecond

// A session is the fetch session of one connection. It ignores the offsets of requests.
type session struct {
	conn  *conn
	topic string
	next  map[int32]int // by partition: the index of the first batch not yet sent

	waiting       *kmsg.FetchRequest // or nil
	correlationID int32
	since         time.Time
}

func (b *broker) fetch(c *conn, correlationID int32, r *kmsg.FetchRequest) {
	if c.session == nil {
		c.session = &session{conn: c, next: map[int32]int{}}
		b.sessions = append(b.sessions, c.session)
	}
	s := c.session
	for _, t := range r.Topics {
		s.topic = strings.Clone(t.Topic)
		for _, p := range t.Partitions {
			s.next[p.Partition] += 0 // adds a new partition, at its first batch
		}
	}
	s.waiting, s.correlationID, s.since = r, correlationID, time.Now()
	b.serve(s, r.SessionEpoch == 0) // the first response tells the client of its session
}

// serve responds to a session's waiting fetch if there are new records, or if evenEmpty is set.
func (b *broker) serve(s *session, evenEmpty bool) {
	topic := kmsg.FetchResponseTopic{Topic: s.topic}
	for n, next := range s.next {
		p := &b.partitions[n]
		if next == p.committed {
			continue
		}
		records := slices.Clip(p.batches[next]) // a single batch needs no copy
		for _, more := range p.batches[next+1 : p.committed] {
			records = append(records, more...)
		}
		topic.Partitions = append(topic.Partitions, kmsg.FetchResponseTopicPartition{
			Partition: n, HighWatermark: p.highWatermark, LastStableOffset: p.highWatermark, PreferredReadReplica: -1, RecordBatches: records,
		})
		s.next[n] = p.committed
	}
	if len(topic.Partitions) == 0 && !evenEmpty {
		return
	}
	r := s.waiting.ResponseKind().(*kmsg.FetchResponse)
	r.SessionID, r.Topics = 1, []kmsg.FetchResponseTopic{topic}
	s.waiting = nil
	b.respond(s.conn, s.correlationID, r)
}

func (b *broker) serveWaitingFetches() {
	for _, s := range b.sessions {
		if s.waiting != nil {
			b.serve(s, false)
		}
	}
}

// expireFetches runs on its own goroutine until the process ends.
func (b *broker) expireFetches() {
	for range time.Tick(maxFetchWait / 2) {
		b.mu.Lock()
		for _, s := range b.sessions {
			if s.waiting != nil && time.Since(s.since) > maxFetchWait {
				b.serve(s, true)
			}
		}
		b.endRound()
		b.mu.Unlock()
	}
}
