package repl

import (
	"github.com/teralog/teralog/repl/internal/pending"
	"github.com/teralog/teralog/wire"
)

// A Waiter is a fetch that found too few bytes and waits for more. It may be
// reused, but not for two Awaits at once.
type Waiter struct {
	// From is the View.Committed that the fetch saw.
	From wire.Offset
	// MinBytes is how many bytes beyond From the fetch still needs; less than 1
	// counts as 1.
	MinBytes int
	// Wake is called at most once per Await, on any goroutine and possibly in the
	// event loop, so it must only schedule the fetch. The fetch may still find too
	// few bytes.
	Wake func()

	wait pending.Wait
}

// Cancel ends the wait: Wake is not called, unless the call has already begun.
// It reports whether w was still waiting.
func (w *Waiter) Cancel() bool { return w.wait.Cancel() }

// Err returns BUSY if w was woken because too many fetches wait on the partition;
// the fetch should then respond instead of waiting again. Otherwise it returns nil.
// It is valid after Wake or Cancel.
func (w *Waiter) Err() error { return w.wait.Err() }

// Await registers w until w.MinBytes are committed beyond w.From. It bypasses the
// event loop, and may call Wake before it returns. An error means that the
// partition is gone and w is not registered.
func (p *Partition) Await(w *Waiter) error {
	if p.loop.Closing() {
		return p.unavailable()
	}
	p.fetches.Add(&w.wait, w.From, w.MinBytes, w.Wake)
	return nil
}
