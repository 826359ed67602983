package shard

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	batchBytes = 1 << 20 // appends are merged up to this size

	// A batch that the log refused is offered again for a while, which is cheaper
	// than replaying the log.
	retryPause = 100 * time.Millisecond
	maxRetries = 50
)

// An appendQueue holds a shard's uncommitted records. The log takes each batch only at the offset
// that the machine has given it, so after a refusal it refuses the later batches too.
type appendQueue struct {
	batches []*batch // oldest first
	bytes   int
	sent    int // how many of them were sent, and may not grow

	overlap task.Overlap
	refused bool          // one of the sent batches; they are all sent again once none is in flight
	retryAt time.Duration // after a refusal
	retries int           // since the last commit
	timer   *Timer        // asks for a turn, whose end sends the next batch
}

type batch struct {
	first     wire.Offset
	records   []Record
	bytes     int
	committed bool // its outcome has overtaken that of an earlier batch
}

func (q *appendQueue) hasUnsent() bool { return q.sent < len(q.batches) }

func (q *appendQueue) add(first wire.Offset, records []Record, size int) {
	if !q.hasUnsent() || q.batches[len(q.batches)-1].bytes+size > batchBytes {
		q.batches = append(q.batches, &batch{first: first})
	}
	last := q.batches[len(q.batches)-1]
	last.records = append(last.records, records...)
	last.bytes += size
	q.bytes += size
}

// flush sends the next batch if it is due. It runs at the end of every turn.
func (s *Shard) flush() {
	q := &s.appends
	if q.refused && q.overlap.Running() == 0 {
		q.refused, q.sent = false, 0
	}
	for q.hasUnsent() && !q.refused && s.err == nil {
		at, ok := q.overlap.Next()
		if !ok {
			return
		}
		now := s.Now().Mono
		if at = max(at, q.retryAt); now < at {
			if q.timer == nil {
				q.timer = s.NewTimer(func() {})
			}
			q.timer.Reset(at - now)
			return
		}
		s.send(q.batches[q.sent], now)
	}
}

func (s *Shard) send(b *batch, now time.Duration) {
	buf, err := s.encode(b.records)
	if err != nil {
		s.slot.unload(err)
		return
	}
	searched := wire.HeaderSize
	for i, r := range b.records {
		searched = s.locate(buf.B, searched, b.first+wire.Offset(i), r.Value)
	}
	q := &s.appends
	if q.timer != nil {
		q.timer.Stop()
	}
	q.sent++
	q.overlap.Start(now)
	s.slot.appending.Add(1)
	s.slot.Topic.Append(s.slot.partition, s.epoch, b.first, buf.B, func(err error) {
		buf.Release()
		s.slot.appending.Add(-1)
		s.Post(func() {
			q.overlap.End(s.Now().Mono - now)
			s.appended(b, err)
		})
	})
}

func (s *Shard) encode(records []Record) (*mem.Buf, error) {
	b := wire.NewBuilder(wire.BuilderOptions{Topic: s.slot.TopicID, Partition: s.slot.partition, MaxBytes: wire.MaxBatchBytes})
	now := s.Now().Wall
	for _, r := range records {
		if ok, err := b.Add(now, r.Key, r.Value, nil); !ok {
			panic(fmt.Sprintf("BUG: %d records do not fit a batch: %v", len(records), err))
		}
	}
	return b.Build()
}

func (s *Shard) appended(b *batch, err error) {
	q := &s.appends
	switch code := wire.CodeOf(err); {
	case err == nil:
		b.committed = true
		s.advance()
	case code == wire.CodeConflict && b != q.batches[0]: // an earlier batch was refused
		q.refused = true
	case code.Definite() && code.Retriable() && q.retries < maxRetries:
		if !q.refused {
			q.retries++
		}
		q.refused, q.retryAt = true, s.Now().Mono+retryPause
	default:
		s.slot.Log.Warn("reloading a coordinator shard after a failed append", "kind", s.slot.Kind, "part", s.slot.partition, "err", err)
		s.slot.unload(err)
	}
}

// advance removes the committed batches from the head of the queue, and calls their waiters.
func (s *Shard) advance() {
	q := &s.appends
	for len(q.batches) > 0 && q.batches[0].committed {
		b := q.batches[0]
		q.batches[0], q.batches = nil, q.batches[1:]
		q.sent, q.bytes, q.retries = q.sent-1, q.bytes-b.bytes, 0
		s.committed = b.first + wire.Offset(len(b.records))
	}
	for len(s.waiters) > 0 && s.waiters[0].end <= s.committed {
		done := s.waiters[0].done
		s.waiters[0] = waiter{}
		s.waiters = s.waiters[1:]
		done(nil)
	}
}
