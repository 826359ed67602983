package sender

import (
	"context"
	"slices"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

// An acceptMode says what a call may wait for.
type acceptMode uint8

const (
	acceptWait   acceptMode = iota // buffer space
	acceptTry                      // only the metadata of a new topic
	acceptDirect                   // buffer space, and the response
)

func modeFor(wait bool) acceptMode {
	if wait {
		return acceptWait
	}
	return acceptTry
}

// Produce sends one record and waits for its result. If ctx ends first, pending is set:
// the record may still be stored.
func (s *Sender) Produce(ctx context.Context, r *Record) (ack Ack, pending bool, err error) {
	w := s.waiters.Get().(*waiter)
	req, alone, err := s.accept(ctx, r, w, acceptDirect)
	if err != nil {
		s.waiters.Put(w)
		return Ack{Topic: r.Topic, Partition: r.Partition, Offset: -1}, false, err
	}
	if alone {
		req.roundTrip(ctx)
	} else {
		req.sendClaimed()
	}
	select {
	case <-w.called: // a result takes precedence over the end of ctx
	default:
		select {
		case <-w.called:
		case <-ctx.Done(): // w is not reused, since its batch still refers to it
			return Ack{Topic: r.Topic, Partition: r.Partition, Offset: -1}, true, retry.WithCause(ctx.Err(), s.LastError())
		}
	}
	ack, err = w.ack, w.err
	s.waiters.Put(w)
	return ack, false, err
}

// A waiter passes a result to Produce.
type waiter struct {
	called chan struct{} // capacity 1
	ack    Ack
	err    error
}

func newWaiter() any { return &waiter{called: make(chan struct{}, 1)} }

func (w *waiter) Done(ack Ack, err error) {
	w.ack, w.err = ack, err
	w.called <- struct{}{}
}

// Enqueue copies a record into the buffer. If that is full, it waits or returns
// ErrBufferFull. Unless it fails, done is called once; it may be nil.
func (s *Sender) Enqueue(ctx context.Context, r *Record, done Callback, wait bool) error {
	req, _, err := s.accept(ctx, r, done, modeFor(wait))
	req.sendClaimed()
	return err
}

// accept adds a record to a batch. It may return a claimed request, which the caller must
// send: with roundTrip if alone is set, and otherwise with sendClaimed.
func (s *Sender) accept(ctx context.Context, r *Record, done Callback, mode acceptMode) (req *request, alone bool, err error) {
	n := Cost(r)
	s.lockBoth()
	defer s.unlockBoth()
	t, err := s.admit(ctx, r, n, mode)
	if err != nil {
		return nil, false, err
	}
	b, err := s.place(t, r, n, r.Millis())
	if err != nil {
		s.dispatch(false) // a batch may have been closed for it
		return nil, false, err
	}
	b.callbacks.add(done)
	if mode == acceptDirect {
		if req := s.claimAlone(b.queue); req != nil {
			return req, true, nil
		}
	}
	return s.dispatch(true), false, nil
}

// claimAlone claims the request for the only batch of q, if its link is idle.
func (s *Sender) claimAlone(q *queue) *request {
	l := q.link
	if !s.direct || l == nil || q.needsID() || len(l.inFlight) > 0 || len(q.batches) > 1 {
		return nil
	}
	req := l.claim()
	if req != nil {
		s.changed = slices.DeleteFunc(s.changed, func(other *link) bool { return other == l })
		s.dispatch(false)
	}
	return req
}

// admit returns the topic of a record of cost n, once the buffer has space for it. It may
// release both locks meanwhile.
func (s *Sender) admit(ctx context.Context, r *Record, n int64, mode acceptMode) (*topic, error) {
	if n > s.config.BufferBytes {
		return nil, wire.Errorf(wire.CodeTooLarge, "a record of %d bytes exceeds the producer's BufferBytes of %d", n, s.config.BufferBytes)
	}
	for resolved := false; ; {
		if s.draining {
			return nil, ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return nil, retry.WithCause(err, s.lastError())
		}
		t := s.recent
		if t == nil || t.name != r.Topic {
			t = s.topics[r.Topic]
			s.recent = t
		}
		switch {
		case t == nil || t.lacks(r) && !resolved:
			resolved = true
			if err := s.resolve(ctx, r.Topic); err != nil {
				return nil, err
			}
			continue
		case n <= s.buffer.space(t):
			return t, nil
		case mode == acceptTry:
			return nil, ErrBufferFull
		}
		s.awaitSpace(ctx)
	}
}

// awaitSpace releases both locks until some of the buffer is freed.
func (s *Sender) awaitSpace(ctx context.Context) {
	freed := s.buffer.freed.next()
	s.unlockBoth()
	defer s.lockBoth()
	select {
	case <-freed:
	case <-ctx.Done():
	case <-s.ctx.Done():
	}
}

// markChanged notes for dispatch that q has a new batch to send.
func (s *Sender) markChanged(q *queue) {
	if q.link == nil || q.needsID() {
		s.wakeUp()
		return
	}
	q.link.list(q)
	if !slices.Contains(s.changed, q.link) {
		s.changed = append(s.changed, q.link)
	}
}

// dispatch schedules the changed links. With mayClaim it may instead return one request
// for the caller to send. Small requests are left to the link's goroutine, since they grow
// until it runs.
func (s *Sender) dispatch(mayClaim bool) (req *request) {
	for _, l := range s.changed {
		if mayClaim && req == nil && (l.readyBytes > 0 || l.burst) {
			if req = l.claimCheap(); req != nil {
				continue
			}
		}
		l.schedule()
	}
	s.changed = s.changed[:0]
	return req
}
