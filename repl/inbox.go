package repl

import (
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/pending"
)

// A task is one entry of an inbox: writes, or else a request.
type task struct {
	writes  []Write
	request *request
}

// A request is a rare task: a trim, or else a message of the checkpointer.
type request struct {
	trim    *pending.Trim
	message checkpoint.Message
}

// An inbox is the bounded queue of an event loop's tasks. It is safe for concurrent use.
type inbox struct {
	length atomic.Int32 // of tasks; written under mu
	bytes  atomic.Int64 // of their batches; likewise

	mu     sync.Mutex
	closed bool
	tasks  []task
}

// push queues t, whose batches have so many bytes. It returns false if the inbox is
// closed, or would exceed the QueueLimit or the QueueBytes of c.
func (in *inbox) push(t task, bytes int64, c *SetConfig) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed || len(in.tasks) >= c.QueueLimit || in.bytes.Load()+bytes > c.QueueBytes {
		return false
	}
	in.tasks = appendMoving(in.tasks, t)
	in.length.Add(1)
	in.bytes.Add(bytes)
	return true
}

// swap returns all tasks, and keeps the empty slice spare for later ones.
func (in *inbox) swap(spare []task) (all []task) {
	in.mu.Lock()
	defer in.mu.Unlock()
	all, in.tasks = in.tasks, spare
	in.length.Store(0)
	in.bytes.Store(0)
	return all
}

// close makes every later push fail.
func (in *inbox) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
}

// maxIdleScratch is the capacity up to which a scratch slice is always kept.
const maxIdleScratch = 64

// emptied returns s without its elements, which the caller has zeroed, and
// without its memory once a burst is over: a node has thousands of partitions.
func emptied[T any](s []T) []T {
	if cap(s) > maxIdleScratch && len(s) < cap(s)/4 {
		return nil
	}
	return s[:0]
}

// appendMoving is append for a slice whose first array is part of a long-lived struct.
// When the slice outgrows an array, that array must not keep a request's memory alive.
func appendMoving[T any](s []T, v T) []T {
	longer := append(s, v)
	if len(s) == cap(s) {
		clear(s)
	}
	return longer
}
