package storage

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// inParallel calls work for 0 to n-1 on up to so many goroutines, and returns an error of
// one call. No call starts after a failure. With one worker, it starts no goroutine.
// A panic continues on the calling goroutine.
func inParallel(workers, n int, work func(i int) error) error {
	var next atomic.Int64
	run := func() error {
		for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
			if err := work(i); err != nil {
				next.Store(int64(n))
				return err
			}
		}
		return nil
	}
	if workers = min(workers, n); workers <= 1 {
		return run()
	}
	var wg sync.WaitGroup
	errs, panics := make([]error, workers), make([]any, workers)
	for w := range workers {
		wg.Go(func() {
			defer func() { panics[w] = recover() }()
			errs[w] = run()
		})
	}
	wg.Wait()
	if p := cmp.Or(panics...); p != nil {
		panic(p)
	}
	for _, err := range errs {
		if err != nil && !Shortage(err) { // a shortage must not hide a failed fsync
			return err
		}
	}
	return cmp.Or(errs...)
}
