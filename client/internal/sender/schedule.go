package sender

import (
	"slices"
	"time"
)

// holdBack is how long a small request waits for the response to the previous one. Under
// load responses come much sooner; this bounds the delay that a late one causes.
const holdBack = 2 * time.Millisecond

// worthwhileBytes of closed batches justify a request while another is in flight.
const worthwhileBytes = 256 << 10

// maxRequestBytes bounds a request, unless its only batch is larger.
const maxRequestBytes = 4 << 20

// schedule wakes the link's goroutine: now if a request may be due, and otherwise after
// holdBack.
func (l *link) schedule() {
	switch {
	case len(l.inFlight) >= l.s.config.InFlight: // the next response schedules it
	case len(l.inFlight) == 0 || l.s.config.Linger > 0 || l.readyBytes >= l.s.requestBytes:
		l.wakeUp()
	case !l.holdArmed:
		l.holdArmed = true
		l.holdTimer.Reset(holdBack)
	}
}

func (l *link) holdEnded() {
	l.s.mu.Lock()
	l.holdArmed = false
	l.s.mu.Unlock()
	l.wakeUp()
}

// addReady counts a batch that was closed. If q is the only queue, half its window
// justifies a request too.
func (l *link) addReady(q *queue, b *batch) {
	l.readyBytes += b.bytes()
	if len(l.queues) == 1 && len(q.batches)-q.inFlight >= max(q.window/2, 1) {
		l.readyBytes = max(l.readyBytes, l.s.requestBytes)
	}
}

// heldBack returns how much longer the next request waits, unless it grows enough.
func (l *link) heldBack(now time.Duration) time.Duration {
	if len(l.inFlight) == 0 || l.s.flushing > 0 || l.readyBytes >= l.s.requestBytes {
		return 0
	}
	return max(l.inFlight[0].sent+holdBack-now, 0)
}

// holdsOpenBatch reports whether a batch that is not full has waited for holdBack, and may be sent.
func (l *link) holdsOpenBatch(now time.Duration) bool {
	return slices.ContainsFunc(l.queues, func(q *queue) bool {
		if q.link != l {
			return false
		}
		b, _ := q.due(now, holdBack)
		return b != nil && b.state == filling
	})
}

// nextRequest puts the link's due batches in flight. If there are none, it returns the
// time until some may be due, or 0 if that depends on an event.
func (s *Sender) nextRequest(l *link) (req *request, wait time.Duration) {
	now := s.now()
	if len(l.inFlight) >= s.config.InFlight || !l.hasUnsent() {
		return nil, 0
	}
	if wait := l.heldBack(now); wait > 0 {
		return nil, wait
	}
	linger := s.config.Linger
	switch {
	case s.flushing > 0:
		linger = 0
	case linger == 0 && len(l.inFlight) > 0 && l.holdsOpenBatch(now):
		// The younger ones go along. Each by itself would use up the requests of a slow round trip.
	case len(l.inFlight) > 0 || l.readyBytes > 0 && !l.burst:
		linger = max(linger, holdBack)
	}
	size, more := 0, 0
queues:
	for i := 0; i < len(l.queues); i++ {
		q := l.queues[i]
		if q.link != l || q.idle() {
			q.listed = q.listed && q.link != l
			l.queues[i] = l.queues[len(l.queues)-1]
			l.queues = l.queues[:len(l.queues)-1]
			i--
			continue
		}
		for {
			b, w := q.due(now, linger)
			if w > 0 && (wait == 0 || w < wait) {
				wait = w
			}
			if b == nil {
				break
			}
			if req != nil && size+b.bytes() > maxRequestBytes {
				more = s.requestBytes // so that the rest is not held back
				break queues
			}
			if req == nil {
				req = s.free.request(s)
			}
			size += b.bytes()
			s.closeBatch(b, false)
			q.markSent(b)
			req.batches = append(req.batches, b)
		}
	}
	l.readyBytes = more
	if req == nil {
		return nil, wait
	}
	// The last queue goes first next time, so that full requests do not starve it.
	if n := len(l.queues); n > 1 {
		l.queues[0], l.queues[n-1] = l.queues[n-1], l.queues[0]
	}
	req.size = size
	l.track(req, now)
	return req, 0
}
