package fetch

import (
	"sync/atomic"

	"github.com/teralog/teralog/wire/peer"
)

// A link is one partition of a fetcher, whose mutex guards it.
type link struct {
	cursor   *Cursor       // nil once removed
	follower Follower      // the cursor's
	backlog  *atomic.Int64 // of the cursor's disk; see fetcher.backlogs
	queued   bool          // in fetcher.changed

	// What the leader has sent, until the event loop takes it. The tokens bound the results.
	first, last *delivery
	watermark   peer.ReplicaWatermark // the newest; token 0: none

	at peer.ReplicaPosition // the newest; token 0 tells the leader of the removal
}

// push queues d behind the earlier results.
func (l *link) push(d *delivery) {
	if l.first == nil {
		l.first = d
	} else {
		l.last.next = d
	}
	l.last = d
}

// pop returns the oldest result, which the caller must release, or nil.
func (l *link) pop() *delivery {
	d := l.first
	if d == l.last {
		l.first, l.last = nil, nil
	} else {
		l.first = d.next
	}
	return d
}

// disconnect drops the results, and the cursor's claim to more.
func (l *link) disconnect() {
	for d := l.pop(); d != nil; d = l.pop() {
		d.release()
	}
	l.cursor, l.follower, l.watermark = nil, nil, peer.ReplicaWatermark{}
}
