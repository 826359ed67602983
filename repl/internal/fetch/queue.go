package fetch

import (
	"sync"
	"sync/atomic"
)

// A feedQueue holds each feed at most once, in order of arrival, so that busy
// partitions are served fairly.
type feedQueue struct {
	slot   int // in feed.queued and feed.next
	length atomic.Int32

	mu         sync.Mutex
	head, tail *feed
}

func (q *feedQueue) push(f *feed) {
	if f.queued[q.slot].Swap(true) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.head == nil {
		q.head = f
	} else {
		q.tail.next[q.slot] = f
	}
	q.tail = f
	q.length.Add(1)
}

// pop takes the first feed of a queue that is not empty.
func (q *feedQueue) pop() *feed {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.head
	q.head, f.next[q.slot] = f.next[q.slot], nil
	q.length.Add(-1)
	f.queued[q.slot].Store(false)
	return f
}
