package console

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/wire"
)

// maxSlotWait is how long a request waits for others of its kind.
const maxSlotWait = 10 * time.Second

// Slots bounds the running requests of one kind. Further ones wait in turn. It is safe for concurrent use.
type Slots struct {
	running chan struct{}
	waiting atomic.Int32
	busy    error
}

// NewSlots returns n free slots. kind is a plural noun for the error.
func NewSlots(n int, kind string) *Slots {
	busy := &wire.Error{Code: wire.CodeBusy, Message: fmt.Sprintf("%d %s are running, and others have been waiting", n, kind), RetryAfter: time.Second}
	return &Slots{running: make(chan struct{}, n), busy: busy}
}

// Acquire takes a slot, which the caller must release. It returns BUSY if too many requests
// are waiting, after maxSlotWait, or once ctx has ended.
func (s *Slots) Acquire(ctx context.Context) error {
	defer s.waiting.Add(-1)
	if s.waiting.Add(1) > maxDataRequests {
		return s.busy
	}
	select {
	case s.running <- struct{}{}:
		return nil
	case <-ctx.Done():
	case <-time.After(maxSlotWait):
	}
	return s.busy
}

// Release frees a slot.
func (s *Slots) Release() { <-s.running }
