package delaysearch

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// maxCancellations bounds the requests of CancelAll at a time.
const maxCancellations = 64

// CancelAll calls cancel for the records that a search has found, concurrently and the first due first. It returns
// how many were cancelled, also with an error. A record that is no longer pending is no error.
func CancelAll(ids []wire.DelayID, cancel func(wire.DelayID) error) (int64, error) {
	slices.SortFunc(ids, func(a, b wire.DelayID) int { return cmp.Compare(a.Due, b.Due) })
	var cancelled atomic.Int64
	err := task.Limited(len(ids), maxCancellations, func(i int) error {
		err := cancel(ids[i])
		if err == nil {
			cancelled.Add(1)
		} else if errors.Is(err, wire.CodeUnknownDelay) {
			return nil
		}
		return err
	})
	return cancelled.Load(), err
}
