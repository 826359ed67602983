package reconcile

import "time"

const (
	// hungAfter is how long a disk may complete nothing while a call waits.
	hungAfter = 5 * time.Second
	// starvedAfter is how long one call may wait on a disk that completes others. Such a
	// disk is only busy, and another leader's would be as busy.
	starvedAfter = 12 * time.Second
)

// A stallWatch decides when a disk's replicas give up leadership. Times are monotonic.
type stallWatch struct {
	oldest, completed uint64        // as last returned by storage.Dir.Waiting
	waitingSince      time.Duration // of the oldest call
	progressAt        time.Duration // when a call last completed, or none waited
	stalled           bool          // holds until the oldest call completes
}

// observe takes the result of storage.Dir.Waiting, and reports whether the disk is stalled.
func (w *stallWatch) observe(oldest, completed uint64, now time.Duration) bool {
	if oldest == 0 || oldest != w.oldest {
		*w = stallWatch{oldest: oldest, completed: completed, waitingSince: now, progressAt: now}
	} else if completed != w.completed {
		w.completed, w.progressAt = completed, now
	}
	w.stalled = w.stalled || now-w.progressAt >= hungAfter || now-w.waitingSince >= starvedAfter
	return w.stalled
}
