package pending

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// maxTrims bounds the waiting trims of a partition.
const maxTrims = 1024

var errTooManyTrims = &wire.Error{Code: wire.CodeBusy, Message: "too many pending trims on the partition", RetryAfter: time.Second, Limit: wire.LimitPartitionTrims}

// A Trim waits until a log start of at least Before is durable on every in-sync replica.
type Trim struct {
	Before wire.Offset
	Done   func(start wire.Offset, err error)
}

// Trims holds waiting trims in order of arrival. The zero value is empty.
type Trims struct{ list []Trim }

// Add queues t, or fails it with BUSY.
func (q *Trims) Add(t Trim) {
	if len(q.list) >= maxTrims {
		t.Done(-1, errTooManyTrims)
		return
	}
	q.list = append(q.list, t)
}

// All returns the waiting trims. The caller must not change or keep the slice.
func (q *Trims) All() []Trim { return q.list }

// Complete completes the trims that start satisfies, and reports whether there were any.
func (q *Trims) Complete(start wire.Offset) (completed bool) {
	for i := 0; i < len(q.list); {
		t := q.list[i]
		if t.Before > start {
			i++
			continue
		}
		q.list = slices.Delete(q.list, i, i+1)
		completed = true
		t.Done(start, nil)
	}
	return completed
}

// Fail completes every trim with err.
func (q *Trims) Fail(err error) {
	for len(q.list) > 0 {
		t := q.list[0]
		q.list = q.list[1:]
		t.Done(-1, err)
	}
}
