package reconcile

import (
	"sync"
	"sync/atomic"
)

// parallel calls f for each number below n and waits. Concurrent fsyncs share
// their work in the file system.
func (r *Reconciler) parallel(n int, f func(i int)) {
	var next atomic.Int64
	loop := func() {
		for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
			f(int(i))
		}
	}
	var workers sync.WaitGroup
	for range min(n, r.Parallel) - 1 {
		workers.Go(loop)
	}
	loop()
	workers.Wait()
}
