package task

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A Process is a simulated process, which can end without closing its broker. The Env.Dial of
// a manual broker may implement it, and also Simulator.
type Process interface {
	// AtExit has f called when the process ends.
	AtExit(f func())
}

// A Simulator is the scheduler and the network for the Kafka client and listener of a simulated
// process. It turns their goroutines into coroutines, and is nil in a real broker. Until, Sleep,
// Dial and the reads of its sockets may be called only from a function that Go or Listen
// has started. Once the process has ended, they all fail at once.
type Simulator interface {
	// Go runs f as a coroutine.
	Go(f func())
	// Until suspends the caller until ready returns true. It returns false if the process ends.
	Until(ready func() bool) bool
	// Sleep is Until for a time.
	Sleep(d time.Duration) bool
	// Dial connects to the Kafka listener of another cluster. The socket ignores deadlines
	// and has a timeout of its own. Its writes never block.
	Dial(addr string) (net.Conn, error)
	// Listen makes serve the coroutine of each connection to this process's Kafka listener.
	Listen(serve func(net.Conn))
}

// Go runs f concurrently. s may be nil.
func Go(s Simulator, f func()) {
	if s == nil {
		go f()
		return
	}
	s.Go(f)
}

// Block is Await for a goroutine. If ctx or the simulated process ends first, the operation goes on
// and Block fails with late, or without that with ctx's error. s may be nil. done must be called only once.
func Block[T any](ctx context.Context, s Simulator, late error, start func(done func(T, error))) (T, error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 1)
	start(func(value T, err error) { results <- result{value, err} })
	if s == nil || s.Until(func() bool { return len(results) > 0 }) {
		select {
		case r := <-results:
			return r.value, r.err
		case <-ctx.Done():
		}
	}
	return *new(T), cmp.Or(late, ctx.Err(), context.Canceled)
}

// AwaitClose waits until c is closed, or the simulated process has ended. s may be nil.
func AwaitClose(s Simulator, c <-chan struct{}) {
	if s == nil {
		<-c
		return
	}
	s.Until(func() bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	})
}

// Lock locks a mutex whose holder may wait. It returns false, without the lock, if the simulated
// process ends first. s may be nil.
func Lock(s Simulator, mu *sync.Mutex) bool {
	if s == nil {
		mu.Lock()
		return true
	}
	for !mu.TryLock() {
		if !s.Sleep(time.Millisecond) {
			return false
		}
	}
	return true
}

// Sleep waits for d of real time, and returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Signal wakes the receiver of c, whose capacity is 1. It never blocks, so signals coalesce.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Parallel calls f for 0 to n-1, each on its own goroutine, and returns all results in that order.
func Parallel(n int, f func(i int) error) []error {
	errs := make([]error, n)
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { errs[i] = f(i) })
	}
	calls.Wait()
	return errs
}

// Limited calls f for 0 to n-1 in that order, on up to limit goroutines. After a failure it
// starts no more calls. It waits for all that have started, and returns the error of the lowest.
func Limited(n, limit int, f func(i int) error) error {
	errs := make([]error, n)
	var next atomic.Int64
	var calls sync.WaitGroup
	for range min(n, limit) {
		calls.Go(func() {
			for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
				if errs[i] = f(int(i)); errs[i] != nil {
					next.Store(int64(n))
				}
			}
		})
	}
	calls.Wait()
	return cmp.Or(errs...)
}
