package sender

import (
	"github.com/teralog/teralog/client/internal/retry"
)

// collect moves the leading batches that have a result from q to the finished list.
func (s *Sender) collect(q *queue) {
	for b := q.pop(); b != nil; b = q.pop() {
		s.finished = append(s.finished, b)
	}
}

// abandon reports a batch in flight as timed out, by way of a stand-in that takes its
// callbacks.
func (s *Sender) abandon(b *batch) {
	standIn := &batch{queue: b.queue, callbacks: b.callbacks, count: b.count, created: b.created,
		state: failed, attempts: b.attempts, inDoubt: true, err: retry.WithCause(retry.ErrTimeout, b.queue.cause)}
	b.callbacks, b.abandoned = callbacks{}, true
	s.finished = append(s.finished, standIn)
}

// deliver runs the callbacks of the finished batches, unless another goroutine is doing
// so. It unlocks mu while they run.
func (s *Sender) deliver() {
	if s.delivering {
		return
	}
	s.delivering = true
	for len(s.finished) > 0 {
		list := s.finished
		s.finished = s.free.list[:0]
		s.mu.Unlock()
		for _, b := range list {
			ack, err := b.outcome(s.config.NewError)
			s.observe(b, b.created, Result{Final: true, Err: err}) // first, so that it excludes the callbacks' time
			if err != nil {
				s.noteFailure(b, err)
			}
			b.callbacks.report(ack, b.repeats, err)
			s.FailTxn(err)
		}
		s.mu.Lock()
		for i, b := range list {
			s.buffer.give(b.queue.topic, b.cost)
			s.free.putBatch(b)
			list[i] = nil
		}
		s.free.list = list
		s.buffer.freed.broadcast()
	}
	s.delivering = false
	if s.buffer.used == 0 {
		s.buffer.emptied.broadcast()
	}
}

// noteFailure keeps for TakeFailures what the application might not hear of. It locks mu.
func (s *Sender) noteFailure(b *batch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	records := b.callbacks.records
	if !s.draining {
		records = b.callbacks.missing()
	}
	s.failures.add(records, err, b.inDoubt)
}

// deliverSoon is deliver on a new goroutine. The current one may be inside Enqueue, with
// locks of the application that the callbacks need.
func (s *Sender) deliverSoon() {
	if len(s.finished) == 0 || s.delivering {
		return
	}
	go func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.deliver()
	}()
}
